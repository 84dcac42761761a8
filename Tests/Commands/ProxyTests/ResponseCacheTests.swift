import TestSupport
import Testing

@testable import EtcdProxy

/// Answers from memory are as good as a member's.
@Suite struct ResponseCacheTests {
    private static let memory = 256 << 20

    private static func key(_ text: String) -> WatchedKeys { WatchedKeys(key: Array(text.utf8), rangeEnd: []) }

    /// A cache that follows `keys` from `revision` on.
    private static func following(_ keys: WatchedKeys, after revision: Int64 = 1) -> ResponseCache {
        let cache = ResponseCache(processMemory: Self.memory)
        for _ in 0..<2 { cache.note([0], to: [1], about: keys, revision: revision, now: 0) }
        cache.isWatching(keys, after: revision)
        return cache
    }

    @Test func keysAreFollowedThatAreReadTwice() {
        let cache = ResponseCache(processMemory: Self.memory)
        var followed: [WatchedKeys] = []
        cache.follow = { followed.append($0) }
        cache.note([7], to: [1], about: Self.key("a"), revision: 5, now: 0)
        #expect(followed.isEmpty && cache.answer(to: [1], now: 0) == nil)
        cache.note([7], to: [1], about: Self.key("a"), revision: 5, now: 0)
        #expect(followed == [Self.key("a")])
        cache.isWatching(Self.key("a"), after: 5)
        cache.note([7], to: [1], about: Self.key("a"), revision: 5, now: 0)
        #expect(cache.answer(to: [1], now: 0) == [7])
    }

    @Test func aChangeForgetsWhatIsOlder() {
        let cache = Self.following(Self.key("a"))
        cache.note([5], to: [1], about: Self.key("a"), revision: 5, now: 0)
        cache.changed(Self.key("a"), at: 5)
        #expect(cache.answer(to: [1], now: 0) == [5])
        cache.changed(Self.key("a"), at: 6)
        #expect(cache.answer(to: [1], now: 0) == nil)
        // A member that was away knows only what was before.
        cache.note([4], to: [1], about: Self.key("a"), revision: 4, now: 0)
        #expect(cache.floor(of: Self.key("a")) > 4)
        #expect(cache.answer(to: [1], now: 0) == nil)
    }

    @Test(arguments: [
        (WatchedKeys(key: Array("b".utf8), rangeEnd: []), true),
        (WatchedKeys(key: Array("z".utf8), rangeEnd: []), false),
        (WatchedKeys(key: Array("a".utf8), rangeEnd: Array("b".utf8)), false),
        (WatchedKeys(key: Array("a".utf8), rangeEnd: Array("bb".utf8)), true),
        (WatchedKeys(key: Array("c".utf8), rangeEnd: [0]), true),
        (WatchedKeys(key: Array("d".utf8), rangeEnd: [0]), false),
    ]) func aWriteForgetsWhatItTouches(written: WatchedKeys, touches: Bool) {
        let range = WatchedKeys(key: Array("b".utf8), rangeEnd: Array("d".utf8))
        let cache = Self.following(range)
        cache.note([5], to: [1], about: range, revision: 5, now: 0)
        cache.wrote(written, at: 6)
        #expect((cache.answer(to: [1], now: 0) == nil) == touches)
    }

    @Test func everythingIsBounded() {
        let cache = ResponseCache(processMemory: Self.memory)
        var watched = 0
        cache.follow = { keys in
            watched += 1
            cache.isWatching(keys, after: 1)
        }
        cache.unfollow = { _ in watched -= 1 }
        for number in 0..<10_000 {
            let request = Array("\(number)".utf8)
            for _ in 0..<3 { cache.note([1], to: request, about: Self.key("\(number)"), revision: 1, now: 0) }
        }
        #expect(cache.count <= ResponseCache.Limit.answers && watched <= ResponseCache.Limit.answers && watched > 0)
        cache.clear()
        #expect(cache.count == 0 && watched == 0)
    }

    @Test(arguments: [(5 << 20, true), (memory / 16, true), (memory / 16 + 1, false)])
    func largeResponsesAreCachedAsFarAsTheMemoryAllows(size: Int, isCached: Bool) {
        let cache = Self.following(Self.key("a"))
        for number in 1...8 as ClosedRange<UInt8> {
            cache.note([UInt8](repeating: 0, count: size), to: [number], about: Self.key("a"), revision: 5, now: 0)
            #expect((cache.answer(to: [number], now: 0) != nil) == isCached)
            #expect(cache.count * size <= Self.memory / 8)
        }
    }

    @Test(arguments: [100, 9_000, 10_000, 200_000]) func eventsCostNoMoreThanTheReadsThatTheyServe(response: Int) {
        let (keys, bytes, event) = (Self.key("a"), [UInt8](repeating: 0, count: response), 20_000)
        let cache = ResponseCache(processMemory: Self.memory)
        cache.follow = { [unowned cache] in cache.isWatching($0, after: 1) }
        var (events, hits) = (0, 0)
        for revision in 1...500 as ClosedRange<Int64> {
            if cache.isFollowing {
                events += event
                cache.changed(keys, at: revision)
                cache.charge(keys, bytes: event, for: keys)
            }
            for _ in 0..<2 {
                if cache.answer(to: [1], now: 0) == nil {
                    cache.note(bytes, to: [1], about: keys, revision: revision, now: 0)
                } else {
                    hits += 1
                }
            }
        }
        #expect(events <= 1_000 * response + CacheWatches.loan + event)
        #expect((hits >= 499) == (2 * response >= event))
    }

    @Test(arguments: 0..<50) func aChangeArrivesOnceForAllRangesAndOutdatesWhatItTouches(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let cache = ResponseCache(processMemory: Self.memory)
        var watches: Set<WatchedKeys> = []
        cache.follow = { [unowned cache] in
            watches.insert($0)
            cache.isWatching($0, after: 1)
        }
        cache.unfollow = { watches.remove($0) }
        let reads = (0..<8).map { _ in
            let first = UInt8.random(in: 1...30, using: &random)
            let ends = [[], [], [0], [first + 1], [first + 2], [first + 9]]
            return WatchedKeys(key: [first], rangeEnd: ends.randomElement(using: &random)!)
        }
        for revision in 1...40 as ClosedRange<Int64> {
            for _ in 0..<6 {
                for keys in reads {
                    cache.note([], to: keys.key + keys.rangeEnd, about: keys, revision: revision, now: 0)
                }
            }
            let key = WatchedKeys(key: [UInt8(revision)], rangeEnd: [])
            #expect(watches.count { $0 != key && $0.overlaps(key) } <= 1)
            #expect(watches.contains(where: key.overlaps) == reads.contains(where: key.overlaps))
            cache.changed(key, at: revision + 1)
            for keys in reads {
                #expect((cache.answer(to: keys.key + keys.rangeEnd, now: 0) == nil) == keys.overlaps(key))
            }
        }
    }

    @Test func aCostlyRangeDoesNotKeepOtherKeysOutOfTheCache() {
        let cache = ResponseCache(processMemory: Self.memory)
        cache.follow = { [unowned cache] in cache.isWatching($0, after: 1) }
        let (all, part, key) = (
            WatchedKeys(key: [1], rangeEnd: [0]), WatchedKeys(key: [2], rangeEnd: [3]),
            WatchedKeys(key: [4], rangeEnd: [])
        )
        func read() { for keys in [all, part, key] { cache.note([], to: keys.key, about: keys, revision: 1, now: 0) } }
        func cached() -> [Bool] { [all, part, key].map { cache.answer(to: $0.key, now: 0) != nil } }
        for _ in 0..<2 { read() }
        cache.charge(all, bytes: 1 << 20, for: Self.key("other"))
        #expect(cached() == [false, false, true])
        read()
        #expect(cached() == [false, true, true])
    }

    @Test func aLinearizableReadOvertakesTheWatch() {
        let cache = Self.following(Self.key("a"))
        for request in [[1], [2]] as [[UInt8]] {
            cache.note([5], to: request, about: Self.key("a"), revision: 5, now: 0)
        }
        cache.refresh([6], to: [1], revision: 6, now: 0)
        cache.note([5], to: [1], about: Self.key("a"), revision: 5, now: 0)
        #expect(cache.answer(to: [1], now: 0) == [6] && cache.answer(to: [2], now: 0) == [5])
    }

    @Test func aWriteAfterARestoreIsNotHidden() {
        let cache = Self.following(Self.key("a"))
        cache.note([200], to: [1], about: Self.key("a"), revision: 200, now: 0)
        cache.wrote(Self.key("a"), at: 3)
        #expect(cache.answer(to: [1], now: 0) == nil)
    }

    @Test func answersAreGivenForAMinuteAfterTheLastSignOfLife() {
        let cache = Self.following(Self.key("a"))
        cache.note([5], to: [1], about: Self.key("a"), revision: 5, now: 1_000)
        #expect(cache.answer(to: [1], now: 60_999) == [5] && cache.answer(to: [1], now: 61_000) == nil)
        cache.confirm(now: 50_000)
        #expect(cache.answer(to: [1], now: 109_999) == [5] && cache.answer(to: [1], now: 110_000) == nil)
        cache.noteInterruption()
        cache.confirm(now: 100_000)
        #expect(cache.answer(to: [1], now: 109_999) == [5] && cache.answer(to: [1], now: 110_000) == nil)
    }

    /// Members lag, watches lag, and clients write through the proxy and beside it. Still no client is shown less than it wrote
    /// itself, or less than the cache has shown before.
    @Test(arguments: 0..<200) func noAnswerGoesBackInTime(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        let cache = ResponseCache(processMemory: Self.memory)
        let names = ["a", "b", "c"]
        var revision: Int64 = 1
        /// The revision of the last change of each key, as it grows.
        var changes: [String: [Int64]] = Dictionary(uniqueKeysWithValues: names.map { ($0, [0]) })
        var members: [Int64] = [1, 1, 1]
        /// What each watch has told.
        var watches: [WatchedKeys: Int64] = [:]
        var newWatches: [WatchedKeys] = []
        cache.follow = { newWatches.append($0) }
        cache.unfollow = { watches[$0] = nil }
        var shown: [String: Int64] = [:]
        for _ in 0..<400 {
            let name = names.randomElement(using: &random)!
            let keys = Self.key(name)
            let request = Array(name.utf8)
            switch Int.random(in: 0..<8, using: &random) {
            case 0, 1:
                revision += 1
                changes[name]?.append(revision)
                // Through the proxy, or beside it.
                if Bool.random(using: &random) {
                    cache.wrote(keys, at: revision)
                    shown[name] = revision
                }
            case 2:
                let member = Int.random(in: 0..<3, using: &random)
                members[member] = Int64.random(in: members[member]...revision, using: &random)
            case 3:
                for keys in newWatches {
                    let start = members.randomElement(using: &random)!
                    watches[keys] = start
                    cache.isWatching(keys, after: start)
                }
                newWatches = []
            case 4:
                guard let told = watches[keys] else { continue }
                for change in changes[name]! where change > told { cache.changed(keys, at: change) }
                watches[keys] = revision
            default:
                if let answer = cache.answer(to: request, now: 0) {
                    #expect(Int64(answer[0]) << 8 + Int64(answer[1]) >= shown[name] ?? 0)
                } else {
                    let member = members.randomElement(using: &random)!
                    let change = changes[name]!.last { $0 <= member } ?? 0
                    let answer = [UInt8(change >> 8), UInt8(change & 0xFF)]
                    let floor = cache.floor(of: keys)
                    cache.note(answer, to: request, about: keys, revision: member, now: 0)
                    guard member >= floor else {
                        continue
                    }
                    shown[name] = max(shown[name] ?? 0, change)
                }
            }
        }
    }
}
