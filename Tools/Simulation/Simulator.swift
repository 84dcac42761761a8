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
    private var bodies: [(() -> Void)?] = []
    private var freeSlots: [Int] = []
    private var planned: UInt64 = 0

    private struct Event {
        var time: Int64
        var order: UInt64
        var slot: Int

        static func < (left: Event, right: Event) -> Bool {
            left.time != right.time ? left.time < right.time : left.order < right.order
        }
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
        if slot == bodies.count { bodies.append(body) } else { bodies[slot] = body }
        queue.append(Event(time: max(now, time), order: planned, slot: slot))
        siftUp(queue.count - 1)
    }

    /// Lets time pass until `end`, or until an invariant is violated.
    func run(until end: Int64) {
        while let first = queue.first, first.time <= end, recorder.violation == nil {
            let event = pop()
            now = event.time
            recorder.time = now
            let body = bodies[event.slot].take()
            freeSlots.append(event.slot)
            body?()
        }
        if recorder.violation == nil { now = max(now, end) }
    }

    /// Forgets what was planned. Plans hold those who made them, so a world that is not ended is never freed.
    func end() { (queue, bodies, freeSlots) = ([], [], []) }

    // MARK: The heap

    private func pop() -> Event {
        let first = queue[0]
        let last = queue.removeLast()
        if !queue.isEmpty {
            queue[0] = last
            siftDown(0)
        }
        return first
    }

    private func siftUp(_ start: Int) {
        var position = start
        while position > 0 {
            let parent = (position - 1) / 2
            guard queue[position] < queue[parent] else { return }
            queue.swapAt(position, parent)
            position = parent
        }
    }

    private func siftDown(_ start: Int) {
        var position = start
        while true {
            var least = position
            let left = 2 * position + 1
            if left < queue.count, queue[left] < queue[least] { least = left }
            if left + 1 < queue.count, queue[left + 1] < queue[least] { least = left + 1 }
            if least == position { return }
            queue.swapAt(position, least)
            position = least
        }
    }
}
