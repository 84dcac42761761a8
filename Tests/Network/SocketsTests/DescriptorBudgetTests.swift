import EtcdSockets
import Testing

@Suite struct DescriptorBudgetTests {
    @Test(
        "What clients and strangers at the peer port may take leaves descriptors for files",
        arguments: [1024, 4096, 65_536, 1_048_576, Int.max])
    func shares(descriptors: Int) {
        let budget = DescriptorBudget(descriptors: descriptors)
        #expect(descriptors - budget.clients == 150)
        #expect(budget.peers >= 75 && budget.peers <= 16_384)
    }

    @Test("Beyond their reserve, members borrow what clients leave, and give it back")
    func loans() {
        let count = ConnectionCount()
        var loan: DescriptorLoan? = DescriptorLoan(reserve: 5, from: count, limit: 10)
        count.open.add(8, ordering: .relaxed)
        var seen: [Int?] = []
        for connections in [5, 7, 8, 6] {
            seen.append(loan?.resize(to: connections) == true ? count.open.load(ordering: .relaxed) : nil)
        }
        loan = nil
        seen.append(count.open.load(ordering: .relaxed))
        #expect(seen == [8, 10, nil, 9, 8])
    }

    @Test("Clients have as many as with etcd")
    func usual() {
        #expect(DescriptorBudget(descriptors: 1024).clients == 1024 - 150)
        #expect(DescriptorBudget(descriptors: 100).clients == 50, "with few descriptors clients still have half")
        #expect(DescriptorBudget.ofProcess.clients > 0)
    }
}
