import EtcdAPI

/// Callers that make one kind of request, each of which must be answered in time.
final class Crowd: SimulatedClient {
    enum Loop {
        /// Each caller waits for its response, and then for at most this many microseconds.
        case closed(callers: Int, pause: Int64)
        /// A request comes about this often, in microseconds, whatever has become of the others.
        case open(interval: Int64)
    }

    /// About what a small write takes in the log.
    static let smallEntry = 60

    private let progress: ProgressObserver
    private let demand: ProgressObserver.Demand
    private let loop: Loop
    private let machines: [SimulatedMachine]
    /// How many more requests it makes.
    private var left: Int
    /// Whether all its callers of a member have one connection, or each has its own.
    private lazy var sharesConnections = random.one(in: 2)

    init(
        number: Int, world: World, _ progress: ProgressObserver, _ demand: ProgressObserver.Demand, _ loop: Loop,
        on machines: [SimulatedMachine], requests: Int = .max
    ) {
        (self.progress, self.demand, self.loop, self.machines, left) = (progress, demand, loop, machines, requests)
        super.init(number: number, world: world)
    }

    override func begin() {
        switch loop {
        case .closed(let callers, let pause): for caller in 0..<callers { call(caller, pausing: pause) }
        case .open(let interval):
            guard ask(as: random.below(100), then: {}) else { return }
            world.simulator.after(random.within(0...2 * interval)) { [self] in begin() }
        }
    }

    private func call(_ caller: Int, pausing pause: Int64) {
        world.simulator.after(random.within(0...pause)) { [self] in
            ask(as: caller) { [self] in call(caller, pausing: pause) }
        }
    }

    /// Returns false if the crowd has gone home.
    @discardableResult
    private func ask(as caller: Int, then: @escaping () -> Void) -> Bool {
        guard !isStopped, left > 0 else { return false }
        left -= 1
        var machine = machines[caller % machines.count]
        if !progress.serves(machine) { machine = random.pick(world.members.filter(progress.serves)) }
        if demand == .read { read(on: machine, then) } else { write(as: caller, on: machine, then) }
        return true
    }

    private func write(as caller: Int, on machine: SimulatedMachine, _ then: @escaping () -> Void) {
        let isLarge = demand == .largeWrite
        let filler = isLarge ? Self.filler(LastingConditions.largeValue) : ""
        let request = Requests.put("\(isLarge ? "v" : "r")\(random.below(8))", "\(number)-\(left % 100_000)" + filler)
        let connection = number * 10_000 + (sharesConnections ? 0 : caller)
        let floor = world.newestRevision
        let (bytes, givesUp) = (Self.smallEntry + filler.utf8.count, caller % 10 == 9)
        progress.ask(demand, bytes: bytes, givesUp: givesUp, on: machine) { process, reply in
            let id = process.propose(.put, request, connection: connection, reply: reply)
            guard givesUp else { return }
            process.later(Int64(caller) * 1_000) {
                process.tellRaft(.proposals(.init(origin: 0, proposals: [], arrival: 0, cancelled: [id])))
            }
        } completion: { [self] reply in
            if case .success(let bytes) = reply, let revision = Answer(bytes)?.revision {
                world.recorder.check(
                    revision > floor, "c\(number) wrote at revision \(revision), but \(floor) was known before it began"
                )
                world.note(revision: revision)
            }
            then()
        }
    }

    private func read(on machine: SimulatedMachine, _ then: @escaping () -> Void) {
        let request = RangeRequest(key: Array("r\(random.below(8))".utf8))
        let floor = world.newestRevision
        progress.ask(.read, on: machine) { process, reply in
            process.range(request, reply: reply)
        } completion: { [self] reply in
            if case .success(let bytes) = reply {
                guard let response = try? Etcdserverpb_RangeResponse(serializedBytes: bytes) else {
                    return world.recorder.violate("a response does not decode")
                }
                check(request, response, floor: floor)
            }
            then()
        }
    }
}
