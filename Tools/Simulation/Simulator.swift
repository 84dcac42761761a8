/// The clock of a simulated world, and what is going to happen in it.
///
/// Events run one after another in the order of their times; those of one time in the order in which they were planned.
/// Nothing in here or in what it runs depends on anything but the seed.
final class Simulator {
    /// Microseconds since the world began.
    private(set) var now: Int64 = 0
    let recorder: Recorder
    private var random: SimulationRandom
    private var queue: [Event] = []
    /// What the events do, apart from them, so that the heap moves plain numbers.
    private var bodies: [Body] = []
    private var freeSlots: [Int] = []
    private var planned: UInt64 = 0

    /// A closure as an array's element would be wrapped in two more.
    private struct Body {
        var run: (() -> Void)?
    }

    private struct Event {
        var time: Int64
        var order: UInt64
        var slot: Int

        /// One number, so that a comparison has no branch.
        var rank: UInt128 { UInt128(UInt64(bitPattern: time)) << 64 | UInt128(order) }
    }

    init(seed: UInt64, recorder: Recorder) {
        random = SimulationRandom(seed: seed)
        self.recorder = recorder
    }

    /// A generator for a part of the world.
    func makeRandom() -> SimulationRandom { random.fork() }

    /// Plans `body` for `delay` microseconds from now.
    func after(_ delay: Int64, _ body: @escaping () -> Void) { at(now + max(0, delay), body) }

    /// Plans `body` for a time that is not past.
    func at(_ time: Int64, _ body: @escaping () -> Void) {
        planned += 1
        let slot = freeSlots.popLast() ?? bodies.count
        if slot == bodies.count { bodies.append(Body(run: body)) } else { bodies[slot].run = body }
        push(Event(time: max(now, time), order: planned, slot: slot))
    }

    /// Lets time pass until `end`, or until an invariant is violated.
    func run(until end: Int64) {
        while let first = queue.first, first.time <= end, recorder.violation == nil {
            let event = pop()
            now = event.time
            recorder.time = now
            let body = bodies[event.slot].run
            bodies[event.slot].run = nil
            freeSlots.append(event.slot)
            body?()
        }
        if recorder.violation == nil { now = max(now, end) }
    }

    /// Forgets what was planned. Plans hold those who made them, so a world that is not ended is never freed.
    func end() { (queue, bodies, freeSlots) = ([], [], []) }

    // MARK: The heap

    private func push(_ event: Event) {
        queue.append(event)
        queue.withUnsafeMutableBufferPointer { heap in
            var position = heap.count - 1
            while position > 0, event.rank < heap[(position - 1) / 2].rank {
                heap[position] = heap[(position - 1) / 2]
                position = (position - 1) / 2
            }
            heap[position] = event
        }
    }

    private func pop() -> Event {
        let first = queue[0]
        let last = queue.removeLast()
        queue.withUnsafeMutableBufferPointer { heap in
            guard !heap.isEmpty else { return }
            var position = 0
            while case var child = 2 * position + 1, child < heap.count {
                if child + 1 < heap.count { child += heap[child + 1].rank < heap[child].rank ? 1 : 0 }
                guard heap[child].rank < last.rank else { break }
                heap[position] = heap[child]
                position = child
            }
            heap[position] = last
        }
        return first
    }
}
