import EtcdClient
import Logging
import NIOCore

/// The world of one simulated client. Its engine and all its tasks run as events of the simulator, on that one's thread.
final class SimulatedSurroundings: Surroundings, TaskExecutor, @unchecked Sendable {
    /// What a loop that spins would do too often.
    enum Deed: Int, CaseIterable {
        case dial, stream, login, request, step

        /// What a client may do in a second. One that spins does thousands.
        var allowance: Int {
            switch self {
            case .dial, .stream, .login: 150
            case .request: 1_500
            case .step: 20_000
            }
        }
    }

    let number: Int
    let cluster: ModelCluster
    private var random: SimulationRandom
    private var deeds = (second: Int64(0), counts: Deed.allCases.map { _ in 0 })
    /// Whether only 5 kB a second reach the client.
    var isNarrow = false
    /// Whether its only endpoint is a TCP load balancer, which takes the voters in turn.
    var isBalanced = false
    /// Whether an HTTP proxy is set, and if so whether it is the only way to the members, or leads nowhere.
    var needsProxy: Bool?
    private var turn = 0
    /// Called for each connection that is made.
    var dialled: ((ModelConnection, ModelMember) -> Void)?

    /// What the program's health check connects to.
    var service: ModelService?

    private var simulator: Simulator { cluster.simulator }

    init(_ number: Int, _ cluster: ModelCluster) {
        self.number = number
        self.cluster = cluster
        random = cluster.simulator.makeRandom()
    }

    func count(_ deed: Deed) {
        let second = simulator.now / 1_000_000
        if deeds.second != second { deeds = (second, Deed.allCases.map { _ in 0 }) }
        deeds.counts[deed.rawValue] += 1
        simulator.recorder.check(
            deeds.counts[deed.rawValue] <= deed.allowance,
            "c\(number) spins: \(deed) \(deed.allowance) times in a second")
    }

    var now: NIODeadline { .uptimeNanoseconds(UInt64(simulator.now + Self.uptime) * 1_000) }
    var unixNanoseconds: Int64 { simulator.now * 1_000 + Int64(number) }
    var taskExecutor: (any TaskExecutor)? { self }
    /// How long the machine has run when the world begins, in microseconds.
    private static let uptime: Int64 = 100_000_000

    func jitter(_ range: ClosedRange<Double>) -> Double {
        range.lowerBound + (range.upperBound - range.lowerBound) * Double(random.below(1_000)) / 1_000
    }

    func execute(_ body: @escaping @Sendable () -> Void) { step(at: simulator.now, body) }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        // Tasks and the engine overtake each other.
        step(at: simulator.now + Int64(random.below(50))) { [self] in job.runSynchronously(on: asUnownedTaskExecutor())
        }
    }

    func schedule(at time: NIODeadline, _ body: @escaping () -> Void) -> ScheduledWork {
        var pending: (() -> Void)? = body
        let microseconds = Int64(clamping: time.uptimeNanoseconds / 1_000 + 1) - Self.uptime
        step(at: microseconds) { pending.take()?() }
        return ScheduledWork { pending = nil }
    }

    private func step(at time: Int64, _ body: @escaping () -> Void) {
        simulator.at(time) { [self] in
            count(.step)
            body()
        }
    }

    func ofHealthCheck(at endpoint: Etcd.Endpoint, tls: Etcd.TLS?, speaking name: String) -> any Surroundings { self }

    func findRoutes(to endpoint: Etcd.Endpoint, _ found: @escaping (Result<[any Route], EtcdError>) -> Void) {
        if let service, endpoint.host == ModelService.host {
            let wrong: [any Route] = random.one(in: 2) ? [WrongRoute(refuses: true, simulator: simulator)] : []
            return simulator.after(100) { found(.success(wrong + [service])) }
        }
        guard needsProxy == true else { return findMember(at: endpoint, found) }
        // Name servers behind a proxy refuse, or are silent for seconds.
        simulator.after(random.pick([200, 10_000_000])) { found(.failure(EtcdError(.unavailable, "no such host"))) }
    }

    func tunnelLookup(for endpoint: Etcd.Endpoint) -> RouteLookup? {
        guard let needsProxy, endpoint.host != ModelService.host else { return nil }
        return { [self] found in
            guard !needsProxy else { return findMember(at: endpoint, found) }
            simulator.after(100) { [self] in found(.success([WrongRoute(refuses: true, simulator: simulator)])) }
        }
    }

    private func findMember(at endpoint: Etcd.Endpoint, _ found: @escaping (Result<[any Route], EtcdError>) -> Void) {
        let voters = cluster.members.filter { !$0.isLearner }
        turn += 1
        let member = cluster.members.first { endpoint.host == "m\($0.number)" } ?? voters[turn % voters.count]
        let wrong = member.wrongAddressRefuses.map { [WrongRoute(refuses: $0, simulator: simulator)] } ?? []
        // A balancer may be slow to connect though its round trips are fast.
        simulator.after(isBalanced && random.one(in: 2) ? 700_000 : random.delay(around: 200)) { [self] in
            found(.success(wrong + [MemberRoute(member: member, surroundings: self)]))
        }
    }

    private struct MemberRoute: Route {
        let member: ModelMember
        let surroundings: SimulatedSurroundings

        func dial(for user: any WireUser) -> any Wire {
            surroundings.count(.dial)
            let connection = ModelConnection(to: member, for: user, surroundings)
            surroundings.dialled?(connection, member)
            return connection
        }
    }

    /// An address at which nobody listens, as `::1` often is.
    private struct WrongRoute: Route {
        let refuses: Bool
        let simulator: Simulator

        func dial(for user: any WireUser) -> any Wire {
            let wire = DeadWire()
            if refuses { simulator.after(100) { if wire.isOpen { user.closed(reason: "Connection refused") } } }
            return wire
        }
    }

    private final class DeadWire: Wire {
        var isOpen = true
        var isWritable: Bool { false }
        func write(_ bytes: ByteBuffer) {}
        func close() { isOpen = false }
    }
}

/// Puts a client's log into the record of the run.
struct RecordedLog: LogHandler {
    let surroundings: SimulatedSurroundings
    var metadata = Logger.Metadata()
    var logLevel = Logger.Level.debug

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        surroundings.cluster.simulator.recorder.note(
            .clientLog, -surroundings.number, 0, 0, 0,
            "\(event.message) \((event.metadata ?? [:]).sorted { $0.key < $1.key }.map { "\($0.value)" })")
    }
}
