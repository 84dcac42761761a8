/// Coalesces concurrent requests into one at a time. Callers that arrive while one is in flight share the next, so no
/// result predates its request.
final class SharedQuestion<Answer> {
    private let question: (@escaping (Answer) -> Void) -> Void
    private var waiting: [(Answer) -> Void] = []
    private var isAsking = false

    init(_ question: @escaping (@escaping (Answer) -> Void) -> Void) { self.question = question }

    func ask(_ answer: @escaping (Answer) -> Void) {
        waiting.append(answer)
        if !isAsking { askForAll() }
    }

    private func askForAll() {
        isAsking = true
        let answers = waiting
        waiting = []
        question { [self] result in
            for answer in answers { answer(result) }
            isAsking = false
            if !waiting.isEmpty { askForAll() }
        }
    }
}
