import EtcdAPI
import EtcdAuth
import Testing

@testable import EtcdMemberCore

@Test(arguments: [nil, EtcdError.permissionDenied])
func aLeasesKeysAreCheckedOnceForEachUserUntilAnEntryIsApplied(verdict: EtcdError?) {
    var verdicts = LeaseVerdicts()
    var checked: [String] = []
    for (user, index) in [("ann", 1), ("ann", 1), ("eva", 1), ("ann", 1), ("ann", 2)] as [(String, UInt64)] {
        let found = verdicts.refusal(
            of: .init(lease: 7, caller: Caller(user: user, revision: 1), writes: true), at: index
        ) {
            checked.append("\(user) \(index)")
            return verdict
        }
        #expect(found == verdict)
    }
    #expect(checked == ["ann 1", "eva 1", "ann 2"])
}
