import EtcdAPI
import EtcdAuth

/// Holds what clients are told against what is in the log: nothing succeeds that is not committed, and what was refused
/// stays undone.
final class AnswerObserver {
    private let recorder: Recorder
    private let log: RaftObserver
    /// Requests that a member did not take.
    private var refused: Set<UInt64> = []

    init(recorder: Recorder, log: RaftObserver) {
        self.recorder = recorder
        self.log = log
    }

    /// A client of `process` gets `reply` to the request `id`, `waited` milliseconds after that was taken.
    func answered(_ id: UInt64, _ reply: MemberProcess.Reply, by process: MemberProcess, after waited: Int64) {
        let machine = process.machine.number
        let expected = log.model.expected[id]
        switch reply {
        case .success:
            recorder.check(
                expected?.isSuccess == true, "m\(machine) told a client that request \(id) is done, the log has it not")
        case .failure(let error):
            guard error.isCertain else { return }
            recorder.check(
                expected?.isSuccess != true, "m\(machine) told a client of request \(id), which is done: \(error)")
            if expected != nil { return }
            refused.insert(id)
            // Who is told that there is no space finds the alarm that says so, unless it could not be raised in time.
            let isToldByAlarm = process.core.applier.isOutOfSpace || waited >= process.core.settings.requestTimeout
            recorder.check(
                error == .tooManyRequests || error == .noSpace && isToldByAlarm,
                "m\(machine) refused request \(id) before it was in the log: \(error)")
        }
    }

    /// A member lets `caller`, or does not let it, read what `request` asks for; nil is for anybody.
    func judged(_ request: RangeRequest, of caller: Caller?, isAllowed: Bool, by process: MemberProcess) {
        let permissions = log.permissions(on: process)
        let (key, end) = (KeyValueModel.text(request.key), KeyValueModel.text(request.rangeEnd))
        recorder.check(
            isAllowed == permissions.allows(caller ?? .nobody, .read, key, end),
            "m\(process.machine.number) \(isAllowed ? "lets" : "does not let") \(caller?.user ?? "anybody") read \(key)"
        )
    }

    /// The log has the request `id`.
    func committed(_ id: UInt64) {
        recorder.check(!refused.contains(id), "request \(id) was refused, and the log has it all the same")
    }
}

extension MemberProcess.Reply {
    /// Whether it says what has become of the request.
    var isOutcome: Bool {
        if case .failure(let error) = self { error.isCertain } else { true }
    }
}

extension EtcdError {
    /// Whether a client that gets this error knows that its request was not carried out.
    fileprivate var isCertain: Bool {
        switch code {
        case .unavailable, .deadlineExceeded, .unknown: false
        default: true
        }
    }
}
