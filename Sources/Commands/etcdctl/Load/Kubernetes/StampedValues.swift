import EtcdClient

#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#else
    import Darwin
#endif

/// Values that say which write made them, so that a reader can check every byte without a record of the writes.
struct StampedValues: Sendable {
    struct Stamp: Equatable, Sendable, BitwiseCopyable {
        var object: Int
        /// The revision that the write replaces; 0 if it creates the object.
        var replaced = 0
        /// When the write was due, in seconds since the load began.
        var due = 0.0
    }

    private static let stampSize = MemoryLayout<Stamp>.size
    /// More than a compressor's window, so that values do not shrink in snapshots and backups.
    private static let maximumNoise = 32 << 20

    private let noise: [UInt64]

    init(for mix: KubernetesMix) {
        noise = (0..<min(mix.liveBytes, Self.maximumNoise) / 8).map(Self.scrambled)
    }

    /// The `number`th output of SplitMix64.
    static func scrambled(_ number: Int) -> UInt64 {
        var bits = UInt64(truncatingIfNeeded: number &+ 1) &* 0x9E37_79B9_7F4A_7C15
        bits = (bits ^ bits >> 30) &* 0xBF58_476D_1CE4_E5B9
        bits = (bits ^ bits >> 27) &* 0x94D0_49BB_1331_11EB
        return bits ^ bits >> 31
    }

    private func offset(_ stamp: Stamp, size: Int) -> Int {
        let seed = stamp.object ^ stamp.replaced << 32 ^ Int(truncatingIfNeeded: stamp.due.bitPattern)
        return Int(Self.scrambled(seed) % UInt64(noise.count * 8 - size))
    }

    func value(_ stamp: Stamp, size: Int) -> [UInt8] {
        let start = offset(stamp, size: size)
        var value = noise.withUnsafeBytes { [UInt8](UnsafeRawBufferPointer(rebasing: $0[start..<start + size])) }
        value.withUnsafeMutableBytes { $0.storeBytes(of: stamp, as: Stamp.self) }
        return value
    }

    /// Nil unless `value` is intact.
    func stamp(of value: [UInt8], size: Int) -> Stamp? {
        guard value.count == size else { return nil }
        return value.withUnsafeBytes { value in
            let stamp = value.loadUnaligned(as: Stamp.self)
            let start = offset(stamp, size: size) + Self.stampSize
            return noise.withUnsafeBytes { noise -> Stamp? in
                guard let found = value.baseAddress, let expected = noise.baseAddress else { return nil }
                return memcmp(found + Self.stampSize, expected + start, size - Self.stampSize) == 0 ? stamp : nil
            }
        }
    }

    /// The stamp of an object of a watched resource.
    func check(_ pair: Etcd.KeyValue, of resource: KubernetesMix.Resource) throws(Shortfall) -> Stamp {
        guard let stamp = stamp(of: pair.value.array, size: resource.valueSize), 0..<resource.count ~= stamp.object,
            pair.key.array == resource.key(stamp.object)
        else { throw Shortfall(.correctness, "revision \(pair.modRevision) is not what the benchmark wrote") }
        return stamp
    }
}
