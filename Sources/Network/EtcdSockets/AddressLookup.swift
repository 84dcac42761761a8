import EtcdResolver
import Glibc

/// Asks the system for the addresses of a host, as `getaddrinfo` does. `localhost` is this machine (RFC 6761), even where no file
/// says so: a new Debian and a container without an engine have no `/etc/hosts`.
package func lookUpAddresses(
    _ host: String?, _ port: String?, _ hints: inout addrinfo, _ found: inout UnsafeMutablePointer<addrinfo>?
) -> Int32 {
    let result = getaddrinfo(host, port, &hints, &found)
    return result != 0 && host == "localhost" ? getaddrinfo("127.0.0.1", port, &hints, &found) : result
}

/// The first address of the host `name` as text, or why it has none. Blocks until the system has responded.
package func firstAddress(of name: String) -> (address: String?, problem: String?) {
    do {
        return (try NameService.addresses(of: name).first?.description, nil)
    } catch {
        return (nil, error.description)
    }
}

/// The addresses that `/etc/hosts` has for `name`, as text.
package func listedAddresses(of name: String) -> [String] { HostsFile.read().addresses(of: name).map(\.description) }
