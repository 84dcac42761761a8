/// What a client tells the server that it wants (SNI).
package enum ServerNameIndication {
    /// RFC 6066 allows neither an address nor a final dot, and Go's servers refuse the dot.
    package static func name(for host: String) -> String? {
        let name = String(host.dropLast(host.hasSuffix(".") ? 1 : 0))
        return name.isEmpty || HostAddress(name) != nil ? nil : name
    }
}
