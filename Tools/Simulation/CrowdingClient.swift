import EtcdAPI

/// A client that asks for much at once, more than a member admits.
final class CrowdingClient: SimulatedClient {
    private var count = 0

    override func begin() {
        afterPause(around: 400_000) { [self] in
            for _ in 0..<1 + random.below(40) { put() }
            if random.one(in: 4) { move() }
            begin()
        }
    }

    private func put() {
        count += 1
        let request = Requests.put("y\(count % 8)", "\(number)-\(count)")
        call { process, reply in
            process.propose(.put, request, reply: reply)
        } completion: { [self] outcome in
            if case .failure(.tooManyRequests) = outcome { world.recorder.note(.refused, -number) }
        }
    }
}
