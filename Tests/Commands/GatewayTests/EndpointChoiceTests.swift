import Testing

@testable import EtcdGateway

@Suite struct EndpointChoiceTests {
    /// The endpoints of connections that are all answered at once.
    private func served(_ choice: inout EndpointChoice, _ count: Int) -> [Int?] {
        var generator = SystemRandomNumberGenerator()
        return (0..<count).map { _ in choice.next(after: []) { Int.random(in: 0..<$0, using: &generator) } }
    }

    @Test func `connections take turns`() {
        var choice = EndpointChoice([.init(), .init(), .init()])
        #expect(served(&choice, 6) == [0, 1, 2, 0, 1, 2])
    }

    @Test func `one that does not answer is left out until it does`() {
        var choice = EndpointChoice([.init(), .init(), .init()])
        choice.setActive(1, false)
        #expect(!served(&choice, 30).contains(1))
        choice.setActive(1, true)
        #expect(served(&choice, 3).contains(1))
    }

    @Test func `a connection tries every endpoint once, those that were away last`() {
        var choice = EndpointChoice([.init(), .init(), .init()])
        choice.setActive(0, false)
        var tried: [Int] = []
        while let next = choice.next(after: tried, random: { _ in 0 }) { tried.append(next) }
        #expect(tried.sorted() == [0, 1, 2] && tried.last == 0)
    }

    @Test func `priorities come first, then weights`() {
        var choice = EndpointChoice([
            .init(priority: 2, weight: 5), .init(priority: 1, weight: 1), .init(priority: 1, weight: 3),
        ])
        // One draw for the share of those without a weight, one for the endpoint.
        let picked = (0..<4).map { draw in choice.next(after: []) { $0 == 4 ? draw : 50 } }
        #expect(picked == [1, 2, 2, 2])
        choice.setActive(1, false)
        choice.setActive(2, false)
        #expect(choice.next(after: [], random: { _ in 0 }) == 0)
    }
}
