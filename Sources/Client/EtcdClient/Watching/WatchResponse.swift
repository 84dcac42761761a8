internal import EtcdMessages
internal import EtcdWireFormat

/// What a member says on the stream of watches. The events are decoded later, when it is known whose they are.
struct WatchResponse {
    var header = ResponseHeader()
    /// The watch's number on the stream; negative for all watches, and for a creation that is refused.
    var number: Int64 = 0
    var isCreated = false
    var isCanceled = false
    var compactRevision: Int64 = 0
    var reason = ""
    var isFragment = false
    /// Where the events are in the message.
    var events: [Range<Int>] = []

    var revision: Int64 { Int64(header.revision) }

    init(decoding bytes: UnsafeRawBufferPointer) throws(WireError) {
        var reader = WireReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: header = try ResponseHeader(decoding: try reader.bytes(tag))
            case 2: number = try reader.int64(tag)
            case 3: isCreated = try reader.bool(tag)
            case 4: isCanceled = try reader.bool(tag)
            case 5: compactRevision = try reader.int64(tag)
            case 6: reason = String(decoding: try reader.bytes(tag), as: UTF8.self)
            case 7: isFragment = try reader.bool(tag)
            case 11:
                let event = try reader.bytes(tag)
                events.append(reader.offset - event.count..<reader.offset)
            default: try reader.skip(tag)
            }
        }
        if compactRevision > 0 { isCanceled = true }
    }

    /// The error of etcd's that the reason ends with. Members put gRPC's words before some.
    var knownReason: EtcdMessages.EtcdError? {
        EtcdMessages.EtcdError.all.filter { reason.hasSuffix($0.message) }.max { $0.message.count < $1.message.count }
    }

    /// Why the watch is over.
    var failure: any Error {
        guard compactRevision <= 0 else {
            var error = WatchCompactedError(revision: Int(compactRevision))
            error.header = header
            return error
        }
        return knownReason.map { EtcdError($0) }
            ?? EtcdError(.cancelled, reason.isEmpty ? "etcdserver: watch canceled" : reason)
    }
}

/// What a client says on the stream of watches.
enum WatchRequest {
    /// Asks how far all watches are.
    static let progress = wrapped(3, WireWriter())

    static func creation(_ subject: WatchSession.Subject, from start: Int64, number: Int64) -> [UInt8] {
        var request = WireWriter()
        request.bytes(1, subject.keys.start.array)
        request.bytes(2, subject.keys.end.array)
        request.int64(3, start)
        // So that a watch that sees nothing for long does not go back to a revision that is compacted by then.
        request.bool(4, true)
        if subject.leavesOutPuts { request.alwaysVarint(5, 0) }
        if subject.leavesOutDeletions { request.alwaysVarint(5, 1) }
        request.bool(6, subject.wantsPrevious)
        request.int64(7, number)
        request.bool(8, true)
        return wrapped(1, request)
    }

    static func cancellation(_ number: Int64) -> [UInt8] {
        var request = WireWriter()
        request.int64(1, number)
        return wrapped(2, request)
    }

    private static func wrapped(_ field: Int, _ request: WireWriter) -> [UInt8] {
        var message = WireWriter()
        message.alwaysBytes(field, request.bytes)
        return message.bytes
    }
}
