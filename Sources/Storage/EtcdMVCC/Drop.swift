/// A change that compaction has taken out of the index and that has yet to leave the file.
struct Drop: Comparable {
    var main: Int64
    var sub: UInt32
    var isTombstone: Bool

    init(_ state: KeyState) {
        main = state.main
        sub = state.sub
        isTombstone = state.isTombstone
    }

    static func < (left: Drop, right: Drop) -> Bool {
        left.main != right.main ? left.main < right.main : left.sub < right.sub
    }
}
