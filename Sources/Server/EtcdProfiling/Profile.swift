import EtcdWireFormat

/// Samples of stacks, and their encoding as pprof's `profile.proto`.
struct Profile {
    /// What a value measures.
    struct Measure {
        var name: String
        var unit: String
    }

    struct Sample {
        /// The innermost frame first.
        var addresses: [UInt]
        /// One for each of the profile's measures.
        var values: [Int64]
        var thread: String?
    }

    /// pprof shows the last one unless told otherwise.
    var measures: [Measure]
    /// The distance between two samples.
    var period: (measure: Measure, length: Int64)
    var samples: [Sample] = []
    var startUnixNanoseconds: Int64 = 0
    var durationNanoseconds: Int64 = 0
    var comments: [String] = []

    /// The encoded profile. It carries the names of the functions, so its reader needs no executable.
    func encoded(symbols: ([UInt]) -> [Symbol] = Symbol.find) -> [UInt8] {
        var (writer, strings) = (WireWriter(), StringTable())
        func message(_ field: Int, _ body: (inout WireWriter) -> Void) {
            var inner = WireWriter()
            body(&inner)
            writer.alwaysBytes(field, inner.bytes)
        }
        func measure(_ field: Int, _ measure: Measure) {
            message(field) {
                $0.varint(1, strings.index(measure.name))
                $0.varint(2, strings.index(measure.unit))
            }
        }
        let addresses = Set(samples.lazy.flatMap(\.addresses)).sorted()
        let locations = Dictionary(uniqueKeysWithValues: zip(addresses, UInt64(1)...))
        for one in measures { measure(1, one) }
        for sample in samples {
            message(2) { fields in
                for address in sample.addresses { fields.alwaysVarint(1, locations[address] ?? 0) }
                for value in sample.values { fields.alwaysVarint(2, UInt64(bitPattern: value)) }
                guard let thread = sample.thread else { return }
                var label = WireWriter()
                label.varint(1, strings.index("thread"))
                label.varint(2, strings.index(thread))
                fields.alwaysBytes(3, label.bytes)
            }
        }
        // One mapping stands for the process, and says that the functions are known.
        message(3) {
            $0.varint(1, 1)
            $0.varint(3, .max)
            $0.varint(5, strings.index("etcd"))
            $0.bool(7, true)
        }
        var functions: Set<UInt64> = []
        for (address, symbol) in zip(addresses, symbols(addresses)) {
            // A function's id is the index of its symbol.
            let function = strings.index(symbol.mangled)
            message(4) { fields in
                fields.varint(1, locations[address] ?? 0)
                fields.varint(2, 1)
                fields.varint(3, UInt64(address))
                var line = WireWriter()
                line.varint(1, function)
                fields.alwaysBytes(4, line.bytes)
            }
            guard functions.insert(function).inserted else { continue }
            message(5) {
                $0.varint(1, function)
                $0.varint(2, strings.index(symbol.name))
                $0.varint(3, function)
            }
        }
        writer.int64(9, startUnixNanoseconds)
        writer.int64(10, durationNanoseconds)
        measure(11, period.measure)
        writer.int64(12, period.length)
        for comment in comments { writer.varint(13, strings.index(comment)) }
        for text in strings.texts { writer.alwaysBytes(6, Array(text.utf8)) }
        return writer.bytes
    }
}

/// A profile names each text by its index in one list, which begins with the empty one.
private struct StringTable {
    private(set) var texts = [""]
    private var indexes: [String: UInt64] = ["": 0]

    mutating func index(_ text: String) -> UInt64 {
        if let index = indexes[text] { return index }
        indexes[text] = UInt64(texts.count)
        texts.append(text)
        return UInt64(texts.count - 1)
    }
}

/// Why there is no profile, with the HTTP status for it.
struct ProfileFailure: Error {
    var status = 500
    var text: String
}
