import EtcdClient
import EtcdWireFormat

/// Events as fields of a `WatchResponse`.
struct EncodedEvents {
    var bytes: [UInt8] = []
    /// Where each event ends.
    var ends: [Int] = []

    /// Splits the events into fragments of at most `limit` bytes, but at least one event each.
    func fragments(of limit: Int) -> [[UInt8]] {
        guard bytes.count > limit else { return [bytes] }
        var fragments: [[UInt8]] = []
        var start = 0
        var last = 0
        for end in ends {
            if end - start > limit, last > start {
                fragments.append(Array(bytes[start..<last]))
                start = last
            }
            last = end
        }
        fragments.append(Array(bytes[start...]))
        return fragments
    }
}

/// A batch of events, encoded once for each variant that clients need.
struct EncodedBatch {
    private struct Form {
        var first: Int
        var options: ClientWatch.Options
        var events: EncodedEvents
    }

    private let events: [Etcd.WatchEvent]
    private var forms: [Form] = []

    init(_ events: [Etcd.WatchEvent]) {
        self.events = events
    }

    /// The events that a watch wants and has not received yet; nil if there are none.
    mutating func events(for watch: ClientWatch) -> EncodedEvents? {
        let next = Int(watch.next)
        let first = events[0].revision >= next ? 0 : events.firstIndex { $0.revision >= next } ?? events.count
        let options = watch.options.aboutEvents
        if let form = forms.first(where: { $0.first == first && $0.options == options }) {
            return form.events.ends.isEmpty ? nil : form.events
        }
        var encoded = EncodedEvents()
        var writer = WireWriter()
        for event in events[first...] {
            if options.contains(event.kind == .deleted ? .noDeletions : .noPuts) { continue }
            var fields = WireWriter()
            if event.kind == .deleted { fields.alwaysVarint(1, 1) }
            fields.alwaysBytes(2, event.pair.encoded)
            if options.contains(.previous), let previous = event.previous { fields.alwaysBytes(3, previous.encoded) }
            writer.alwaysBytes(11, fields.bytes)
            encoded.ends.append(writer.bytes.count)
        }
        encoded.bytes = writer.bytes
        forms.append(Form(first: first, options: options, events: encoded))
        return encoded.ends.isEmpty ? nil : encoded
    }

}

extension Etcd.KeyValue {
    /// The pair as an encoded `KeyValue`.
    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.bytes(1, key.array)
        writer.int64(2, Int64(createRevision))
        writer.int64(3, Int64(modRevision))
        writer.int64(4, Int64(version))
        writer.bytes(5, value.array)
        writer.int64(6, lease?.rawValue ?? 0)
        return writer.bytes
    }
}
