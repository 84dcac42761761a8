import EtcdDataDirectory
import EtcdDisk
import EtcdLineage
import EtcdRaft
import Foundation
import Testing

@Suite struct StoreStandingTests {
    private static let opposition = StoreStanding.Opposition([7], isBeyondKeys: true)
    private static let events: [(text: String, event: StoreStanding.Event)] = [
        ("All voters, or a majority of confirmed ones, have the same store", .confirmation(revision: 2)),
        ("The store has come from a leader or from etcd", .copy),
        ("A start finds `db` without its checksums", .lossOfChecksums),
        ("A start finds another `db` than the member left", .otherFile(.unknown)),
        ("One voter has the same store, or none can be asked", .passedTrial),
        ("Voters have another store, and no majority shows which is right", .opposition(opposition)),
    ]

    private static func name(of standing: StoreStanding) -> String {
        switch standing {
        case .confirmed: "confirmed"
        case .unconfirmed: "unconfirmed"
        case .onTrial: "on trial"
        case .disputed: "disputed"
        }
    }

    @Test func theManualPrintsTheTransitions() throws {
        let standings: [StoreStanding] = [.confirmed(revision: 1), .unconfirmed(.member), .onTrial(.member)]
        let rows = Self.events.map { text, event in
            "| " + ([text] + standings.map { Self.name(of: $0.after(event)) }).joined(separator: " | ") + " |"
        }
        let page = #filePath.replacing(
            "Tests/Member/RepairTests/StoreStandingTests.swift", with: "docs/operating/repair.md")
        #expect(try String(contentsOfFile: page, encoding: .utf8).contains(rows.joined(separator: "\n")))
    }

    /// For every run of three events, with and without a dispute that was opened before them.
    @Test(arguments: events.indices, events.indices)
    func aStandingOutlastsARestartAndADisputeHidesNoEvent(first: Int, second: Int) throws {
        let disk = MemoryDisk()
        try disk.createDirectory("member")
        let file = HistoryFile(beside: "member/snap", on: disk)
        for third in Self.events.indices {
            var (plain, disputed) = (HistoryRecord(Lineage(".a")), HistoryRecord(Lineage(".a")))
            disputed.note(.opposition(Self.opposition))
            disputed.lostEntries = LogPosition(term: 2, index: 9)
            for place in [first, second, third] {
                plain.note(Self.events[place].event)
                disputed.note(Self.events[place].event)
            }
            for record in [plain, disputed] {
                try file.write(record)
                #expect(file.read() == record)
            }
            #expect(disputed.opponents == [7])
            #expect(disputed.standing.after(.opposition(.nobody)) == plain.standing.after(.opposition(.nobody)))
        }
    }
}
