import EtcdResolver

/// The first address of the host `name` as text, or why it has none. Blocks until the system has responded.
package func firstAddress(of name: String) -> (address: String?, problem: String?) {
    do {
        return (try NameService.addresses(of: name).first?.description, nil)
    } catch {
        return (nil, error.description)
    }
}
