import EtcdThreads
import Glibc
import Synchronization
import Testing

@testable import EtcdServer

/// A mailbox has one owner at a time: the thread that it belongs to or, while that sleeps, a visitor.
@Suite struct MailboxTests {
    /// What the owner owns. Two who work at the same time would miscount.
    private final class Desk: @unchecked Sendable {
        var count = 0
        var visits = 0
        var isTaken = false
        var collisions = 0

        func work(_ letters: Int) {
            if isTaken { collisions += 1 }
            isTaken = true
            for _ in 0..<letters { count += 1 }
            isTaken = false
        }
    }

    @Test(arguments: [1, 4]) func visitorsAndOwnerTakeTurns(senders: Int) {
        let (mailbox, desk, letters) = (Mailbox<Int>(), Desk(), 20_000)
        let owner = ServiceThread("owner") {
            var taken: [Int] = []
            while desk.count < senders * letters {
                mailbox.receive(into: &taken, until: Clock.milliseconds + 50)
                mailbox.assertHeld()
                desk.work(taken.count)
            }
        }
        let threads = (0..<senders).map { number in
            ServiceThread("sender \(number)") {
                for letter in 0..<letters {
                    // Some letters wait until the owner sleeps.
                    let isPatient = letter % 100 == 0
                    var isIn = mailbox.visit()
                    while isPatient, !isIn { isIn = mailbox.visit() }
                    if isIn {
                        mailbox.assertHeld()
                        desk.work(1)
                        desk.visits += 1
                        mailbox.leave(dueAt: .max)
                    } else {
                        mailbox.send(letter)
                    }
                }
            }
        }
        for thread in threads + [owner] { thread.join() }
        #expect(desk.count == senders * letters)
        #expect(desk.collisions == 0)
        #expect(desk.visits >= senders * letters / 100)
    }

    /// The owner has no deadline, so a letter that nobody took would keep it asleep for ever.
    @Test(arguments: [1, 4]) func whatIsLeftForAVisitorIsTakenOnceAndInOrder(senders: Int) {
        let (mailbox, letters) = (Mailbox<(sender: Int, number: Int)?>(), 20_000)
        nonisolated(unsafe) var seen = Array(repeating: [Int](), count: senders)
        let count = Atomic(0)
        @Sendable func work(_ taken: [(sender: Int, number: Int)?]) {
            mailbox.assertHeld()
            for case let letter? in taken { seen[letter.sender].append(letter.number) }
            count.add(taken.count, ordering: .releasing)
        }
        let owner = ServiceThread("owner") {
            var taken: [(sender: Int, number: Int)?] = []
            while !taken.contains(where: { $0 == nil }) {
                mailbox.receive(into: &taken, until: nil)
                work(taken)
            }
        }
        let threads = (0..<senders).map { sender in
            ServiceThread("sender \(sender)") {
                for number in 0..<letters {
                    guard number % 97 != 0 else {
                        mailbox.send((sender, number))
                        continue
                    }
                    mailbox.leaveForVisitor((sender, number))
                    var taken: [(sender: Int, number: Int)?] = []
                    guard mailbox.visit(taking: &taken) else { continue }
                    work(taken)
                    mailbox.leave(dueAt: .max)
                }
            }
        }
        for thread in threads { thread.join() }
        while count.load(ordering: .acquiring) < senders * letters { sched_yield() }
        mailbox.send(nil)
        owner.join()
        #expect(seen.allSatisfy { $0 == Array(0..<letters) })
    }

    /// What an owner that sleeps until `deadline` wakes with after a visit; nil if it woke before the visitor came.
    private func woken(until deadline: Int64?, dueAt due: Int64, visit: (Mailbox<Int>) -> Void) -> [Int]? {
        let mailbox = Mailbox<Int>()
        let result = Mutex<[Int]?>(nil)
        let owner = ServiceThread("owner") {
            var taken: [Int] = []
            mailbox.receive(into: &taken, until: deadline)
            result.withLock { [taken] in $0 = taken }
        }
        var isIn = false
        while !isIn, result.withLock({ $0 == nil }) { isIn = mailbox.visit() }
        if isIn {
            visit(mailbox)
            mailbox.leave(dueAt: due)
        }
        owner.join()
        return isIn ? result.withLock { $0 } : nil
    }

    @Test func theOwnerWakesForWhatAVisitorLeavesBehind() {
        #expect(!Mailbox<Int>().visit(), "nobody sleeps")
        #expect(woken(until: nil, dueAt: .max) { $0.send(7) } == [7], "something has come")
        let late = Clock.milliseconds + 3_600_000
        #expect(woken(until: late, dueAt: late - 1) { _ in } == [], "something is due earlier than the owner knew")
        // On a busy machine the owner's time may be up before the visitor is in.
        var taken: [Int]?
        while taken == nil {
            let soon = Clock.milliseconds + 20
            taken = woken(until: soon, dueAt: .max) { _ in while Clock.milliseconds < soon + 80 {} }
        }
        #expect(taken == [], "the owner's time came meanwhile")
    }

    #if DEBUG
        @Test func aThreadThatHoldsNothingIsCaught() async {
            await #expect(processExitsWith: .failure) {
                let mailbox = Mailbox<Int>()
                mailbox.hold()
                ServiceThread("stranger") { mailbox.assertHeld() }.join()
            }
            await #expect(processExitsWith: .failure) {
                let mailbox = Mailbox<Int>()
                _ = ServiceThread("owner") {
                    var taken: [Int] = []
                    mailbox.receive(into: &taken, until: nil)
                }
                while !mailbox.visit() {}
                mailbox.leave(dueAt: .max)
                mailbox.assertHeld()
            }
        }

        @Test func pausesFollowFromTheSeedAndAreBounded() {
            func pauses(_ seed: UInt64) -> [UInt32] {
                (0..<20_000).compactMap { HandoverPauses.microseconds(seed: seed, number: $0) }
            }
            let (first, longest) = (pauses(1), HandoverPauses.maximumMicroseconds)
            #expect(first == pauses(1) && first != pauses(2))
            #expect((2_000...3_000).contains(first.count))
            #expect((longest / 2..<longest).contains(first.max() ?? 0))
        }
    #endif
}
