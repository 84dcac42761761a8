import EtcdClient

/// As many clients of the cluster as ``StreamPlaces`` asks for, each with one connection to each member.
final class ConnectionPool {
    /// Where a stream is.
    struct Place {
        fileprivate let number: Int
        let forwarder: Forwarder
    }

    private var configuration: Etcd.Configuration
    private var places = StreamPlaces()
    private var clients: [Int: (etcd: Etcd, forwarder: Forwarder)] = [:]

    init(_ configuration: Etcd.Configuration) { self.configuration = configuration }

    /// A place for one stream, until ``release(_:wasReset:)``.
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

    /// A second has passed.
    func tick() { for number in places.tick() { clients[number] = nil } }

    func setEndpoints(_ endpoints: [Etcd.Endpoint]) {
        configuration.endpoints = endpoints
        for client in clients.values { client.etcd.setEndpoints(endpoints) }
    }
}
