import EtcdClient

/// As many etcd clients as ``StreamSlots`` needs, each with one connection per member.
final class ConnectionPool {
    /// A stream's slot on a connection.
    struct Slot {
        fileprivate let number: Int
        let forwarder: Forwarder
    }

    private var configuration: Etcd.Configuration
    private var slots = StreamSlots()
    private var clients: [Int: (etcd: Etcd, forwarder: Forwarder)] = [:]

    init(_ configuration: Etcd.Configuration) { self.configuration = configuration }

    /// Reserves a slot for one stream, until ``release(_:wasReset:)``.
    func take() throws(Etcd.ConfigurationError) -> Slot {
        let wanted = try connectNext()
        let number = slots.take(wanted.number) { clients[$0]?.forwarder.streamLimit ?? 0 }
        return Slot(number: number, forwarder: clients[number]?.forwarder ?? wanted.forwarder)
    }

    /// Opens the connection that the next stream should have, unless it is open.
    @discardableResult
    func connectNext() throws(Etcd.ConfigurationError) -> (number: Int, forwarder: Forwarder) {
        let number = slots.next()
        if let client = clients[number] { return (number, client.forwarder) }
        let etcd = try Etcd(configuration)
        let forwarder = Forwarder(etcd)
        clients[number] = (etcd, forwarder)
        forwarder.connect()
        return (number, forwarder)
    }

    func release(_ slot: Slot, wasReset: Bool) { slots.release(slot.number, wasReset: wasReset) }

    func flush() { for client in clients.values { client.forwarder.flush() } }

    /// Called once a second.
    func tick() { for number in slots.tick() { clients[number] = nil } }

    func setEndpoints(_ endpoints: [Etcd.Endpoint]) {
        configuration.endpoints = endpoints
        for client in clients.values { client.etcd.setEndpoints(endpoints) }
    }
}
