#if DEBUG
    import Glibc
    import Synchronization

    /// Random pauses where threads hand work over, so that tests see interleavings that an idle machine never produces.
    ///
    /// Only debug builds have them, and only if `SWIFT_ETCD_PAUSE_SEED` holds a number. The seed decides the sequence
    /// of pauses; which thread gets which is up to the machine.
    enum HandoverPauses {
        private static let seed = getenv("SWIFT_ETCD_PAUSE_SEED").flatMap { UInt64(String(cString: $0)) }
        private static let count = Atomic<UInt64>(0)

        /// The longest pause: it outlasts a sync of the log, and is far from an election timeout.
        static let maximumMicroseconds: UInt32 = 20_000

        static func pause() {
            guard let seed else { return }
            // Relaxed, so that the counter orders no threads and hides no race from the thread sanitizer.
            let number = count.wrappingAdd(1, ordering: .relaxed).newValue
            if let length = microseconds(seed: seed, number: number) { usleep(length) }
        }

        /// The length of the pause at the handover `number`; nil for none. Most are short, so that the member still serves.
        static func microseconds(seed: UInt64, number: UInt64) -> UInt32? {
            // SplitMix64.
            var bits = seed &+ number &* 0x9e37_79b9_7f4a_7c15
            bits = (bits ^ bits >> 30) &* 0xbf58_476d_1ce4_e5b9
            bits = (bits ^ bits >> 27) &* 0x94d0_49bb_1331_11eb
            bits ^= bits >> 31
            let draw = UInt32(bits >> 32)
            switch bits % 1024 {
            case 0: return draw % maximumMicroseconds
            case ..<16: return draw % (maximumMicroseconds / 10)
            case ..<128: return draw % (maximumMicroseconds / 200)
            default: return nil
            }
        }
    }
#endif
