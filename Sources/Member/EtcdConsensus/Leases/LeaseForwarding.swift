import EtcdAPI
import EtcdInvariants

/// Takes clients' questions about leases to the leader, and repeats them until one attempt is conclusive or the request times out.
///
/// Questions leave in batches, several of which are under way at once; a leader that knows no batches gets each by itself, through a
/// ``RenewalWindow``. Renewals of
/// known leases have batches of their own, since the leader answers them at once and may need a round trip for anything else. Questions for the keys
/// of one lease share a request. The first conclusive answer wins, however late it comes and whichever attempt it belongs to.
///
/// A question that waits is in exactly one place: `unsent`, `retries`, `window`, or an attempt that is not superseded. As in etcd,
/// its timeout does not run while it waits for others of its stream. Times are in milliseconds.
struct LeaseForwarding<Client> {
    struct Leader: Equatable {
        var id: UInt64
        var term: UInt64
    }

    /// Questions for the leader. The owner reports the result once, under `number`.
    struct Request {
        var number: UInt64
        var questions: [LeaseQuestion]
        /// If not, there is one question, for etcd's routes.
        var isBatch: Bool
        /// After this time no client waits for the answer any more.
        var timeout: Int64
    }

    /// What a client is told: a conclusive answer, or an error.
    struct Reply {
        var client: Client
        var lease: Int64
        var result: Result<LeaseAnswer, EtcdError>
    }

    /// The questions of one request, which then has about 100 KB and takes the leader a few milliseconds. More make further requests.
    static var batchSize: Int { 10_000 }
    /// The pause after a batch is this fraction of the time that the oldest has been under way. So waiting adds at most an eighth to
    /// a question's time, and a few dozen connections suffice at any rate and distance.
    private static var spacing: Int64 { 8 }
    /// The pause before a question that has failed is asked again, as in etcd.
    private static var retryPause: Int64 { 50 }

    private struct Waiting {
        var question: LeaseQuestion
        var client: Client
        var stream: KeepAliveStreamID?
        /// Whether the leader may need a linearizable read to renew it. This member may also just be behind.
        var isDoubtful: Bool
        var deadline: Int64 = 0
        /// Whether it counts in the window.
        var isAdmitted = false

        func reply(_ result: Result<LeaseAnswer, EtcdError>) -> Reply {
            Reply(client: client, lease: question.lease, result: result)
        }
    }

    private struct Attempt {
        var leader: Leader?
        var questions: [UInt64]
        /// Set when its questions were queued again, so that its failure changes nothing.
        var isSuperseded = false
        /// The lease whose keys all of them ask for, so that they have one answer.
        var reported: Int64?
    }

    private let timeout: Int64
    private let resendInterval: Int64
    private var leader: Leader?
    private var leaderTakesBatches = true
    private var window = RenewalWindow<Waiting>()
    private var closed: Set<KeepAliveStreamID> = []
    private var closings: ArraySlice<(stream: KeepAliveStreamID, until: Int64)> = []
    /// By their numbers, which are in the order of their deadlines.
    private var waiting: [UInt64: Waiting] = [:]
    private var numbers: Range<UInt64> = 0..<0
    private var unsent: [UInt64] = []
    private var retries: [UInt64] = []
    private var retryAt = Int64.max
    private var attempts: [UInt64: Attempt] = [:]
    private var lastAttempt: UInt64 = 0
    /// The batches that are under way and not superseded, the oldest first.
    private var batches: [(number: UInt64, sentAt: Int64)] = []
    /// For each lease, the last request for its keys, while that is under way.
    private var reports: [Int64: (number: UInt64, sentAt: Int64)] = [:]
    private var nextBatchAt = Int64.min

    /// - Parameter resendInterval: after this time without an answer a batch is sent again, since its connection may be dead
    ///   or losing packets, and all of its leases share that fate.
    init(timeout: Int64, resendInterval: Int64) {
        self.timeout = timeout
        self.resendInterval = resendInterval
    }

    var isEmpty: Bool { waiting.isEmpty }

    /// When ``advance(leader:now:)`` has something to do, if nothing else happens.
    @inline(__always)
    var deadline: Int64 {
        guard !waiting.isEmpty else { return .max }
        var next = min(retryAt, waiting[numbers.lowerBound]?.deadline ?? 0)
        if let oldest = batches.first { next = min(next, oldest.sentAt + resendInterval) }
        if !unsent.isEmpty, leader != nil { next = min(next, batches.isEmpty ? 0 : nextBatchAt) }
        return next
    }

    /// - Parameter isKnown: whether this member has the lease.
    mutating func add(
        _ question: LeaseQuestion, isKnown: Bool = true, on stream: KeepAliveStreamID? = nil, for client: Client,
        now: Int64
    ) {
        enqueue(
            Waiting(question: question, client: client, stream: stream, isDoubtful: !isKnown), isAdmitted: false,
            now: now)
    }

    /// A renewal of a stream that has ended leaves within the pause between batches, as it would have left etcd at once, or never,
    /// lest it prolong a lease long after its holder is gone.
    mutating func close(_ stream: KeepAliveStreamID, now: Int64) -> [Reply] {
        while let oldest = closings.first, now >= oldest.until { closed.remove(closings.removeFirst().stream) }
        // A renewal may wait for one timeout while this member leads, and for another here.
        if closed.insert(stream).inserted { closings.append((stream, now + 2 * timeout)) }
        return window.takeHeld(of: stream).map { $0.reply(.failure(.timeout)) }
    }

    private mutating func sendUnlessClosed(now: Int64) -> (requests: [Request], replies: [Reply]) {
        var (replies, streams): ([Reply], [KeepAliveStreamID]) = ([], [])
        for number in unsent where !closed.isEmpty {
            guard let question = waiting[number], let stream = question.stream, closed.contains(stream) else {
                continue
            }
            streams.append(stream)
            guard now - (question.deadline - timeout) > resendInterval / Self.spacing,
                let late = remove(number, now: now)
            else { continue }
            replies.append(late.reply(.failure(.timeout)))
        }
        let requests = send(now: now)
        return (requests, replies + streams.flatMap { close($0, now: now) })
    }

    private mutating func remove(_ number: UInt64, now: Int64) -> Waiting? {
        guard let question = waiting.removeValue(forKey: number) else { return nil }
        if question.isAdmitted, let stream = question.stream, let next = window.leave(stream) {
            enqueue(next, isAdmitted: true, now: now)
        }
        return question
    }

    private mutating func enqueue(_ question: Waiting, isAdmitted: Bool, now: Int64) {
        var question = question
        (question.deadline, question.isAdmitted) = (now + timeout, isAdmitted)
        waiting[numbers.upperBound] = question
        unsent.append(numbers.upperBound)
        numbers = numbers.lowerBound..<numbers.upperBound + 1
    }

    /// What to send now, and which clients have timed out. `leader` is nil while none is known.
    mutating func advance(leader: Leader?, now: Int64) -> (requests: [Request], replies: [Reply]) {
        if leader != self.leader {
            self.leader = leader
            (leaderTakesBatches, reports) = (true, [:])
            for number in attempts.keys.sorted() { supersede(number) }
            for number in numbers { waiting[number]?.isAdmitted = false }
            for held in window.reset() { enqueue(held, isAdmitted: false, now: now) }
            retryAt = now
        }
        while let oldest = batches.first, now >= oldest.sentAt + resendInterval { supersede(oldest.number) }
        if now >= retryAt {
            unsent += retries
            (retries, retryAt) = ([], .max)
        }
        let expired = fail(until: now, now: now, with: leader == nil ? .noLeader : .timeout)
        guard leader != nil, !unsent.isEmpty, batches.isEmpty || now >= nextBatchAt else { return ([], expired) }
        let (requests, abandoned) = sendUnlessClosed(now: now)
        return (requests, expired + abandoned)
    }

    /// The request `number` has ended, with one answer for each of its questions or with none.
    mutating func finish(_ number: UInt64, answers: [LeaseAnswer], now: Int64) -> [Reply] {
        guard let attempt = attempts.removeValue(forKey: number) else { return [] }
        batches.removeAll { $0.number == number }
        var answers = answers
        if let lease = attempt.reported {
            if reports[lease]?.number == number { reports[lease] = nil }
            answers = answers.count == 1 ? Array(repeating: answers[0], count: attempt.questions.count) : []
            // Those that came meanwhile wait among the retries.
            if answers.first?.isConclusive == true, !retries.isEmpty { retryAt = now }
        }
        let isAnswered = answers.count == attempt.questions.count
        let isPartial = answers.contains(where: \.isConclusive)
        var replies: [Reply] = []
        for (position, question) in attempt.questions.enumerated() {
            if isAnswered, answers[position].isConclusive {
                guard let done = remove(question, now: now) else { continue }
                replies.append(done.reply(.success(answers[position])))
            } else if !attempt.isSuperseded, waiting[question] != nil {
                if isPartial { waiting[question]?.isDoubtful = true }
                retries.append(question)
                retryAt = min(retryAt, now + Self.retryPause)
            }
        }
        return replies
    }

    /// The request `number` was a batch, and its receiver knows none.
    mutating func finishUnknown(_ number: UInt64) {
        if let attempt = attempts[number], attempt.leader == leader {
            leaderTakesBatches = false
            for batch in batches { supersede(batch.number) }
        }
        attempts[number] = nil
    }

    /// The member stops.
    mutating func end(now: Int64) -> [Reply] { fail(until: .max, now: now, with: .stopped) }

    private mutating func supersede(_ number: UInt64) {
        guard let attempt = attempts[number], !attempt.isSuperseded else { return }
        attempts[number]?.isSuperseded = true
        batches.removeAll { $0.number == number }
        unsent += attempt.questions
    }

    private mutating func fail(until time: Int64, now: Int64, with error: EtcdError) -> [Reply] {
        var replies: [Reply] = []
        while let number = numbers.first, waiting[number].map({ time >= $0.deadline }) ?? true {
            numbers.removeFirst()
            guard let late = remove(number, now: now) else { continue }
            replies.append(late.reply(.failure(error)))
        }
        invariant(waiting.count <= numbers.count, "a question about a lease waits without a deadline")
        // Without a leader nothing else empties the queue.
        if !replies.isEmpty { unsent.removeAll { [first = numbers.lowerBound] in $0 < first } }
        return replies
    }

    private mutating func send(now: Int64) -> [Request] {
        var requests: [Request] = []
        var (renewals, doubtful, queries): ([UInt64], [UInt64], [UInt64]) = ([], [], [])
        var forKeys: [Int64: [UInt64]] = [:]
        if !leaderTakesBatches { unsent.sort() }
        for number in unsent {
            guard let question = waiting[number]?.question else { continue }
            guard question.kind != .keys else {
                forKeys[question.lease, default: []].append(number)
                continue
            }
            guard leaderTakesBatches else {
                if passesWindow(number) { requests.append(begin([number], isBatch: false, now: now)) }
                continue
            }
            switch (question.kind, waiting[number]?.isDoubtful) {
            case (.renewal, false): renewals.append(number)
            case (.renewal, _): doubtful.append(number)
            default: queries.append(number)
            }
        }
        unsent = []
        for (lease, questions) in forKeys.sorted(by: { $0.value[0] < $1.value[0] }) {
            if let request = beginReport(of: lease, for: questions, now: now) { requests.append(request) }
        }
        for questions in [renewals, doubtful, queries] {
            for first in stride(from: 0, to: questions.count, by: Self.batchSize) {
                requests.append(begin(Array(questions[first...].prefix(Self.batchSize)), isBatch: true, now: now))
            }
        }
        if let oldest = batches.first { nextBatchAt = now + max(1, (now - oldest.sentAt) / Self.spacing) }
        return requests
    }

    private mutating func passesWindow(_ number: UInt64) -> Bool {
        guard let question = waiting[number], !question.isAdmitted, let stream = question.stream else { return true }
        let isAdmitted = window.admit(question, of: stream)
        if isAdmitted { waiting[number]?.isAdmitted = true } else { waiting[number] = nil }
        return isAdmitted
    }

    private mutating func beginReport(of lease: Int64, for questions: [UInt64], now: Int64) -> Request? {
        // An answer may be megabytes, so few are under way.
        if let last = reports[lease], case let due = last.sentAt + resendInterval / Self.spacing, now < due {
            retries += questions
            retryAt = min(retryAt, due)
            return nil
        }
        var request = begin(questions, isBatch: false, now: now)
        request.questions = [LeaseQuestion(.keys, lease)]
        attempts[request.number]?.reported = lease
        reports[lease] = (request.number, now)
        return request
    }

    private mutating func begin(_ questions: [UInt64], isBatch: Bool, now: Int64) -> Request {
        lastAttempt += 1
        attempts[lastAttempt] = Attempt(leader: leader, questions: questions)
        if isBatch { batches.append((lastAttempt, now)) }
        let deadline = questions.max().flatMap { waiting[$0]?.deadline } ?? now
        return Request(
            number: lastAttempt, questions: questions.compactMap { waiting[$0]?.question }, isBatch: isBatch,
            timeout: deadline - now)
    }
}
