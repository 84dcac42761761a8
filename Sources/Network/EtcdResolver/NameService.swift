import CEtcdResolver
import Dispatch

/// Lookups by the system's files and name servers, with all the answers that Go's resolver gives. They block their thread for
/// as long as a name server is silent, so run them ``apart(_:)``.
package enum NameService {
    /// A failed lookup, with the system's message.
    package struct Failure: Error, CustomStringConvertible {
        package var description: String
    }

    /// The longest response that DNS over TCP allows.
    private static let responseBytes = 65_535

    /// Every address of `name`, in the system's order. `localhost` is this machine (RFC 6761), even where no file says so: a new
    /// Debian and a container without an engine have no `/etc/hosts`.
    package static func addresses(of name: String) throws(Failure) -> [NumericHost] {
        let listed = HostsFile.read().addresses(of: name)
        let found: [NumericHost]
        do {
            // The system finds a name with a final dot only in a line that has one, and would ask a name server instead.
            found = name.hasSuffix(".") && !listed.isEmpty ? [] : try searching(name, systemAddresses)
        } catch {
            if listed.isEmpty, name == "localhost" { return try systemAddresses(of: "127.0.0.1") }
            guard !listed.isEmpty else { throw error }
            found = []
        }
        // Otherwise the system asks a name server before the file.
        let isFromFile = found.allSatisfy(listed.contains)
        var seen: Set<NumericHost> = []
        return (isFromFile ? found + listed : found).filter { seen.insert($0).inserted }
    }

    private static func systemAddresses(of name: String) throws(Failure) -> [NumericHost] {
        var hints = addrinfo()
        hints.ai_protocol = Int32(IPPROTO_TCP)
        var list: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(name, nil, &hints, &list)
        guard status == 0, let first = list else { throw Failure(description: String(cString: gai_strerror(status))) }
        defer { freeaddrinfo(first) }
        return sequence(first: first) { $0.pointee.ai_next }.compactMap { NumericHost($0.pointee) }
    }

    /// The C library gives up the search domains at one whose server refuses or is silent, and does not say so. Go goes on, so after
    /// a failure they are asked one by one. The first comes last: it has had its turn, unless the library has misread the line.
    private static func searching<Found>(
        _ name: String, _ lookup: (String) throws(Failure) -> Found
    ) throws(Failure) -> Found {
        do {
            return try lookup(name)
        } catch {
            guard !name.hasSuffix(".") else { throw error }
            let search = SystemFile.lines(SystemFile.read("/etc/resolv.conf"))
                .last { $0.first == "search" || $0.first == "domain" }
            let domains = search?.dropFirst() ?? []
            for domain in domains.dropFirst() + domains.prefix(1) {
                let whole = "\(name).\(domain)"
                if let found = try? lookup(whole.hasSuffix(".") ? whole : whole + ".") { return found }
            }
            throw error
        }
    }

    /// Every name that `address` resolves back to. The C library gives only the first PTR record, and a pod has one for each
    /// service that selects it.
    package static func names(of address: NumericHost) -> [String] {
        let listed = HostsFile.read().names(of: address)
        guard listed.isEmpty else { return listed }
        return (try? DNSAnswer.pointers(in: query(address.reverseName, .pointer))) ?? []
    }

    /// The name servers' response.
    static func query(_ name: String, _ type: DNSAnswer.RecordType) throws(Failure) -> [UInt8] {
        try searching(name) { name throws(Failure) in
            var response = [UInt8](repeating: 0, count: responseBytes)
            let length = resolver_query(name, Int32(type.rawValue), &response, Int32(response.count))
            guard length >= 0 else { throw Failure(description: String(cString: hstrerror(-length))) }
            return Array(response[..<Int(length)])
        }
    }

    /// Runs `lookup` where it holds up nobody else: a serial queue gets a thread of its own, however many others are blocked.
    package static func apart(_ lookup: @escaping @Sendable () -> Void) {
        DispatchQueue(label: "lookup").async(execute: lookup)
    }

    /// The same, with its result.
    package static func result<Value: Sendable>(of lookup: @escaping @Sendable () throws -> Value) async throws -> Value
    {
        try await withCheckedThrowingContinuation { continuation in
            apart { continuation.resume(with: Result { try lookup() }) }
        }
    }
}
