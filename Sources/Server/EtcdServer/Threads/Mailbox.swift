import EtcdInvariants
import Glibc
import Synchronization

/// A queue through which threads hand work to one owner, which drains it all at once.
///
/// It has no bound of its own: the senders bound what goes in (calls and writes in flight).
///
/// While the owner sleeps, another thread may briefly do its work inline (``visit()``): waking a thread costs more than
/// most of that work.
///
/// So the owner's state has one holder at a time, which debug builds check (``assertHeld(file:line:)``).
final class Mailbox<Element: Sendable>: @unchecked Sendable {
    private let mutex: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>
    private var elements: [Element] = []
    private var isWaiting = false
    /// When the waiting owner wakes by itself.
    private var wakesAt = Int64.max
    /// Whether another thread is doing the owner's work.
    private var isVisited = false
    /// Whether the owner must wake although the queue is empty.
    private var isRecalled = false
    #if DEBUG
        /// The thread that may touch the owner's state; 0 for none. Not under the mutex, which would order the threads that
        /// are being checked.
        private let holder = Atomic<pthread_t>(0)
    #endif

    init() {
        mutex = .allocate(capacity: 1)
        condition = .allocate(capacity: 1)
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(condition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    /// Enqueues `element`. Any thread.
    func send(_ element: Element) {
        pause()
        pthread_mutex_lock(mutex)
        elements.append(element)
        // A visitor checks the queue before it leaves.
        let wake = isWaiting && !isVisited
        if wake { isWaiting = false }
        pthread_mutex_unlock(mutex)
        pause()
        if wake { pthread_cond_signal(condition) }
    }

    /// Enqueues `element` without waking the owner. The sender sees to it that a ``visit(taking:)`` follows.
    func leaveForVisitor(_ element: Element) {
        pause()
        pthread_mutex_lock(mutex)
        elements.append(element)
        pthread_mutex_unlock(mutex)
    }

    /// Wakes the owner for what was left for a visitor that does not come.
    func wake() {
        pthread_mutex_lock(mutex)
        let wake = isWaiting && !isVisited && !elements.isEmpty
        if wake { isWaiting = false }
        pthread_mutex_unlock(mutex)
        if wake { pthread_cond_signal(condition) }
    }

    /// Takes all that has arrived during a visit if all of it is `wanted`, so that the owner need not be woken for it.
    func takeAll(if wanted: (Element) -> Bool) -> [Element] {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return !elements.isEmpty && elements.allSatisfy(wanted) ? exchange(&elements, with: []) : []
    }

    /// Drops what has arrived after the owner's end. It may refer back to the owner, which would then never be freed.
    func discard() {
        var dropped: [Element] = []
        pthread_mutex_lock(mutex)
        swap(&dropped, &elements)
        pthread_mutex_unlock(mutex)
    }

    /// Whether the caller may now do the owner's work, because the owner sleeps and nothing waits for it. The caller then calls
    /// ``leave(dueAt:)``.
    func visit() -> Bool {
        pause()
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        guard isWaiting, !isVisited, elements.isEmpty else { return false }
        isVisited = true
        hold()
        return true
    }

    /// Begins a visit with what was left for a visitor, which is swapped with the empty `taken`. False if there is nothing, or if
    /// the owner or another visitor is at work: they look at the queue before they rest.
    func visit(taking taken: inout [Element]) -> Bool {
        pause()
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        guard isWaiting, !isVisited, !elements.isEmpty else { return false }
        isVisited = true
        swap(&elements, &taken)
        hold()
        return true
    }

    /// Ends a visit. The owner is woken if work has arrived meanwhile, or if its deadline has moved earlier.
    func leave(dueAt deadline: Int64) {
        pause()
        letGo()
        pthread_mutex_lock(mutex)
        isVisited = false
        let wake = !elements.isEmpty || isRecalled || deadline < wakesAt
        if wake {
            isWaiting = false
            isRecalled = true
        }
        pthread_mutex_unlock(mutex)
        if wake { pthread_cond_signal(condition) }
    }

    /// Waits for work or until `deadline`, then swaps the queue with `emptied`, whose storage is reused. Only the owner
    /// calls this.
    func receive(into taken: inout [Element], until deadline: Int64?) {
        taken.removeAll(keepingCapacity: true)
        pause()
        letGo()
        pthread_mutex_lock(mutex)
        wakesAt = deadline ?? .max
        while isVisited || elements.isEmpty && !isRecalled {
            isWaiting = true
            if wakesAt < .max {
                var time = timespec(tv_sec: Int(wakesAt / 1000), tv_nsec: Int(wakesAt % 1000) * 1_000_000)
                guard pthread_cond_timedwait(condition, mutex, &time) == ETIMEDOUT else { continue }
                if !isVisited { break }
                // The visitor wakes the owner when it leaves.
                wakesAt = .max
                isRecalled = true
            } else {
                pthread_cond_wait(condition, mutex)
            }
        }
        isWaiting = false
        isRecalled = false
        swap(&elements, &taken)
        pthread_mutex_unlock(mutex)
        hold()
        pause()
    }

    // MARK: Checks and pauses, which are empty in release builds

    /// The calling thread holds the owner's state from now on. An owner that works before its first
    /// ``receive(into:until:)`` calls this.
    @inline(__always) func hold() {
        #if DEBUG
            invariant(holder.exchange(pthread_self(), ordering: .relaxed) == 0, "two threads hold one owner's state")
        #endif
    }

    @inline(__always) private func letGo() {
        #if DEBUG
            let last = holder.exchange(0, ordering: .relaxed)
            invariant(last == 0 || last == pthread_self(), "a thread gives up the state that another one holds")
        #endif
    }

    /// Ends the process unless the caller is the owner, awake, or a visitor.
    @inline(__always) func assertHeld(file: StaticString = #fileID, line: UInt = #line) {
        #if DEBUG
            invariant(
                holder.load(ordering: .relaxed) == pthread_self(), "a thread touches state that it does not hold",
                file: file, line: line)
        #endif
    }

    @inline(__always) private func pause() {
        #if DEBUG
            HandoverPauses.pause()
        #endif
    }
}
