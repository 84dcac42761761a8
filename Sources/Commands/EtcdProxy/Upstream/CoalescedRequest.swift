/// Coalesces concurrent requests into one at a time. Callers that arrive while one is in flight share the next, so no
/// result predates its request.
final class CoalescedRequest<Answer> {
    private let request: (@escaping (Answer) -> Void) -> Void
    private var waiting: [(Answer) -> Void] = []
    private var isAsking = false

    init(_ request: @escaping (@escaping (Answer) -> Void) -> Void) { self.request = request }

    func ask(_ answer: @escaping (Answer) -> Void) {
        waiting.append(answer)
        if !isAsking { askForAll() }
    }

    private func askForAll() {
        isAsking = true
        let answers = waiting
        waiting = []
        request { [self] result in
            for answer in answers { answer(result) }
            isAsking = false
            if !waiting.isEmpty { askForAll() }
        }
    }
}
