import EtcdClient

/// As many etcd clients as ``StreamPlaces`` needs, each with one connection per member.
final class ConnectionPool {
    /// A stream's slot on a connection.
    struct Place {
        fileprivate let number: Int
        let forwarder: Forwarder
    }

    private var configuration: Etcd.Configuration
    private var places = StreamPlaces()
    private var clients: [Int: (etcd: Etcd, forwarder: Forwarder)] = [:]

    init(_ configuration: Etcd.Configuration) { self.configuration = configuration }

    /// Reserves a slot for one stream, until ``release(_:wasReset:)``.
    func take() throws(Etcd.ConfigurationError) -> Place {
        let number = places.take()
        if let client = clients[number] { return Place(number: number, forwarder: client.forwarder) }
        do {
            let etcd = try Etcd(configuration)
            let forwarder = Forwarder(etcd)
            clients[number] = (etcd, forwarder)
            return Place(number: number, forwarder: forwarder)
        } catch {
            places.release(number, wasReset: false)
            throw error
        }
    }

    func release(_ place: Place, wasReset: Bool) { places.release(place.number, wasReset: wasReset) }

    func flush() { for client in clients.values { client.forwarder.flush() } }

    /// Called once a second.
    func tick() { for number in places.tick() { clients[number] = nil } }

    func setEndpoints(_ endpoints: [Etcd.Endpoint]) {
        configuration.endpoints = endpoints
        for client in clients.values { client.etcd.setEndpoints(endpoints) }
    }
}
