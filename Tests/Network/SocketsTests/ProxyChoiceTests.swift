import EtcdTunnel
import Testing

@Suite struct ProxyChoiceTests {
    /// Plays every order of events, and gives each transcript with its decision. The direct way works from its probe number
    /// `directFrom` on.
    private func play(directFrom: Int, proxyWorks: Bool) -> [(events: [ProxyChoice.Event], way: ProxyChoice.Way?)] {
        var ends: [(events: [ProxyChoice.Event], way: ProxyChoice.Way?)] = []
        func result(ofDirectProbe number: Int) -> ProxyChoice.Event {
            number >= directFrom ? .responded(.direct) : .failed(.direct)
        }
        func explore(
            _ choice: ProxyChoice, due: [ProxyChoice.Event], past: [ProxyChoice.Event], way: ProxyChoice.Way?
        ) {
            if due.isEmpty { ends.append((past, way)) }
            for place in due.indices {
                var (choice, due, way) = (choice, due, way)
                let event = due.remove(at: place)
                let action = choice.take(event)
                #expect(action == nil || way == nil, "it acts after its decision: \(past), \(event)")
                switch action {
                case .probe(.direct): due.append(result(ofDirectProbe: 2))
                case .probe(.proxy): due.append(proxyWorks ? .responded(.proxy) : .failed(.proxy))
                case .connect(let chosen): way = chosen
                case nil: break
                }
                explore(choice, due: due, past: past + [event], way: way)
            }
        }
        explore(ProxyChoice(), due: [.headStartEnded, result(ofDirectProbe: 1)], past: [], way: nil)
        return ends
    }

    @Test(arguments: [1, 2, Int.max], [false, true])
    func inEveryOrderItTakesAWayThatWorks(directFrom: Int, proxyWorks: Bool) {
        let ends = play(directFrom: directFrom, proxyWorks: proxyWorks)
        #expect(ends.count >= 2)
        for (events, way) in ends {
            #expect(way != nil, "\(events)")
            if !proxyWorks { #expect(way == .direct, "\(events)") }
            if proxyWorks, directFrom == .max { #expect(way == .proxy, "\(events)") }
            // Also if the member was only just starting.
            if directFrom <= 2, events.first != .headStartEnded { #expect(way == .direct, "\(events)") }
            if events.first == .responded(.direct) { #expect(events.count == 2, "the proxy is asked: \(events)") }
        }
    }

    @Test func aSilentDirectWayDelaysTheProxyOnlyByTheHeadStart() {
        var choice = ProxyChoice()
        #expect([.headStartEnded, .responded(.proxy)].map { choice.take($0) } == [.probe(.proxy), .connect(.proxy)])
    }
}
