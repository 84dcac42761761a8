import EtcdWireFormat

/// The methods that swift-etcd has for its own tools. `Protos/swiftetcd/inspection.proto` describes their messages.
package enum InspectionMethod: String, CaseIterable, Sendable {
    case usage = "/swiftetcd.Inspection/Usage"
    case lastChange = "/swiftetcd.Inspection/LastChange"
    case readable = "/swiftetcd.Inspection/Readable"
    case activity = "/swiftetcd.Inspection/Activity"
    case saveBase = "/swiftetcd.Inspection/SaveBase"
}

/// The request of every method. Each reads the fields that it needs.
package struct InspectionRequest: Hashable, Sendable {
    package var key: [UInt8] = []
    /// As in a range request.
    package var rangeEnd: [UInt8] = []
    /// 0 for the current one.
    package var revision = 0
    package var grouping = Grouping(skipped: 0, depth: 0, separator: 0)
    /// The most rows to return.
    package var limit = 0
    /// How long to count operations.
    package var milliseconds = 0

    package init(key: [UInt8] = [], rangeEnd: [UInt8] = [], revision: Int = 0) {
        (self.key, self.rangeEnd, self.revision) = (key, rangeEnd, revision)
    }

    package init(decoding bytes: [UInt8]) throws {
        try bytes.forEachField { reader, tag in
            switch tag.field {
            case 1: key = try reader.byteArray(tag)
            case 2: rangeEnd = try reader.byteArray(tag)
            case 3: revision = try reader.count(tag)
            case 4: grouping.skipped = try reader.count(tag)
            case 5: grouping.depth = try reader.count(tag)
            case 6: grouping.separator = UInt8(clamping: try reader.count(tag))
            case 7: limit = try reader.count(tag)
            case 8: milliseconds = try reader.count(tag)
            default: try reader.skip(tag)
            }
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.bytes(1, key)
        writer.bytes(2, rangeEnd)
        let counts = [revision, grouping.skipped, grouping.depth, Int(grouping.separator), limit, milliseconds]
        for (field, count) in zip(3..., counts) { writer.int64(field, Int64(count)) }
        return writer.bytes
    }
}

/// The response of `SaveBase`.
package struct SavedBase: Hashable, Sendable {
    package var timeline = 0
    package var revision = 0
    package var index = 0

    package init(timeline: Int, revision: Int, index: Int) {
        (self.timeline, self.revision, self.index) = (timeline, revision, index)
    }

    package init(decoding bytes: [UInt8]) throws {
        try bytes.forEachField { reader, tag in
            switch tag.field {
            case 1: timeline = try reader.count(tag)
            case 2: revision = try reader.count(tag)
            case 3: index = try reader.count(tag)
            default: try reader.skip(tag)
            }
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for (field, count) in zip(1..., [timeline, revision, index]) { writer.int64(field, Int64(count)) }
        return writer.bytes
    }
}

/// The response of `Usage`: rows in key order. The next page may add to the last row.
package struct UsagePage: Hashable, Sendable {
    package var revision = 0
    /// The key to go on with; nil at the end of the range.
    package var next: [UInt8]?
    package var rows: [UsageRow] = []

    package init(rows: [UsageRow], next: [UInt8]?, revision: Int) {
        (self.rows, self.next, self.revision) = (rows, next, revision)
    }

    package init(decoding bytes: [UInt8]) throws {
        try bytes.forEachField { reader, tag in
            switch tag.field {
            case 1: revision = try reader.count(tag)
            case 2: next = try reader.byteArray(tag)
            case 3: rows.append(try Self.row(reader.bytes(tag)))
            default: try reader.skip(tag)
            }
        }
    }

    private static func row(_ bytes: UnsafeRawBufferPointer) throws -> UsageRow {
        var row = UsageRow(name: [], isFolder: false, usage: Usage())
        try bytes.forEachField { reader, tag in
            switch tag.field {
            case 1: row.name = try reader.byteArray(tag)
            case 2: row.isFolder = try reader.bool(tag)
            case 3: row.usage.keys = try reader.count(tag)
            case 4: row.usage.liveBytes = try reader.count(tag)
            case 5: row.usage.revisions = try reader.count(tag)
            case 6: row.usage.historyBytes = try reader.count(tag)
            default: try reader.skip(tag)
            }
        }
        return row
    }

    package var encoded: [UInt8] {
        var (writer, inner) = (WireWriter(), WireWriter())
        writer.int64(1, Int64(revision))
        writer.bytes(2, next ?? [])
        for row in rows {
            inner.bytes.removeAll(keepingCapacity: true)
            inner.bytes(1, row.name)
            inner.bool(2, row.isFolder)
            inner.int64(3, Int64(row.usage.keys))
            inner.int64(4, Int64(row.usage.liveBytes))
            inner.int64(5, Int64(row.usage.revisions))
            inner.int64(6, Int64(row.usage.historyBytes))
            writer.alwaysBytes(3, inner.bytes)
        }
        return writer.bytes
    }
}

/// The response of `LastChange`.
package struct LastChange: Hashable, Sendable {
    /// Of the key's last put or deletion up to the revision asked for; 0 if the store keeps none.
    package var revision = 0
    /// 0 if the store was never compacted.
    package var compactRevision = 0

    package init(revision: Int, compactRevision: Int) {
        (self.revision, self.compactRevision) = (revision, compactRevision)
    }

    package init(decoding bytes: [UInt8]) throws {
        try bytes.forEachField { reader, tag in
            switch tag.field {
            case 1: revision = try reader.count(tag)
            case 2: compactRevision = try reader.count(tag)
            default: try reader.skip(tag)
            }
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.int64(1, Int64(revision))
        writer.int64(2, Int64(compactRevision))
        return writer.bytes
    }
}

/// The response of `Readable`: all that the caller may read, as permissions name it.
package struct ReadableRanges: Sendable {
    package var ranges: [(key: [UInt8], rangeEnd: [UInt8])] = []

    package init(_ ranges: [(key: [UInt8], rangeEnd: [UInt8])]) { self.ranges = ranges }

    package init(decoding bytes: [UInt8]) throws {
        try bytes.forEachField { reader, tag in
            guard tag.field == 1 else { return try reader.skip(tag) }
            let range = try InspectionRequest(decoding: reader.byteArray(tag))
            ranges.append((range.key, range.rangeEnd))
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for (key, end) in ranges { writer.alwaysBytes(1, InspectionRequest(key: key, rangeEnd: end).encoded) }
        return writer.bytes
    }
}

/// The response of `Activity`.
package struct ActivitySample: Sendable {
    /// The names of each kind in a response: more than a screen shows, so that the members' samples add up well.
    package static let maximumNames = 256

    package var prefixes = ActivityTally()
    package var users = ActivityTally()

    package init() {}

    package init(decoding bytes: [UInt8]) throws {
        try bytes.forEachField { reader, outer in
            guard outer.field == 1 || outer.field == 2 else { return try reader.skip(outer) }
            var (name, activity) = ([UInt8](), Activity())
            try reader.bytes(outer).forEachField { reader, tag in
                switch tag.field {
                case 1: name = try reader.byteArray(tag)
                case 2: activity.reads = try reader.count(tag)
                case 3: activity.writes = try reader.count(tag)
                case 4: activity.writtenBytes = try reader.count(tag)
                default: try reader.skip(tag)
                }
            }
            if outer.field == 1 { prefixes.add(name, activity) } else { users.add(name, activity) }
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for (field, tally) in [(1, prefixes), (2, users)] {
            for (name, activity) in tally.busiest(Self.maximumNames) {
                var inner = WireWriter()
                inner.bytes(1, name)
                inner.int64(2, Int64(activity.reads))
                inner.int64(3, Int64(activity.writes))
                inner.int64(4, Int64(activity.writtenBytes))
                writer.alwaysBytes(field, inner.bytes)
            }
        }
        return writer.bytes
    }
}

extension UnsafeRawBufferPointer {
    /// `read` must read or skip each field.
    fileprivate func forEachField(_ read: (inout WireReader, WireTag) throws -> Void) throws {
        var reader = WireReader(self)
        while let tag = try reader.next() { try read(&reader, tag) }
    }
}

extension [UInt8] {
    fileprivate func forEachField(_ read: (inout WireReader, WireTag) throws -> Void) throws {
        try withUnsafeBytes { try $0.forEachField(read) }
    }
}

extension WireReader {
    /// A number that is never negative.
    fileprivate mutating func count(_ tag: WireTag) throws(WireError) -> Int { max(0, Int(clamping: try int64(tag))) }
}
