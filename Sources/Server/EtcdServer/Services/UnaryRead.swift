import EtcdAPI
import EtcdApplier
import EtcdMVCC
import EtcdRPC

/// The one response of a unary call: its length goes out first, and then its bytes in chunks.
struct UnaryRead: ChunkedSource {
    /// An uncached list lets the next one have its thread after this long, in nanoseconds, so that a short one is not held up.
    private static let turn: Int64 = 5_000_000

    let answer: ReadAnswer
    /// Runs before the response begins, and throws if the caller may not have it after all.
    var confirm: @Sendable () throws(EtcdError) -> Void = {}

    var view: StoreView? { answer.ranges.first?.view }
    var neededBytes: Int { answer.neededBytes(inChunksOf: LargeReads.chunkBytes) }
    var heldBytes: Int { answer.heldBytes }
    var bytesToKeepRevision: Int? { answer.bytesToKeepRevision }
    var unwrittenBytes: Int { answer.unwritten }

    func prepare(_ diskReads: inout DiskReads, newest: StoreView) throws(EtcdError) -> Bool {
        try answer.prepare(&diskReads, newest: newest)
    }

    func fill(_ chunk: inout Chunk, _ diskReads: inout DiskReads, newest: StoreView) throws(EtcdError) -> Bool {
        var bytes = chunk.parts.popLast() ?? []
        defer { chunk = ([bytes], answer.unwritten == 0) }
        let end = Clock.nanoseconds + Self.turn
        return try answer.fill(&bytes, until: LargeReads.chunkBytes, &diskReads, hasTime: { Clock.nanoseconds < end })
    }

    func move(to newer: StoreView) -> Bool { answer.move(to: newer) }

    func copy(_ bytes: Int) throws(EtcdError) { try answer.copy(bytes) }

    func send(_ chunk: Chunk, isFirst: Bool, to call: UnaryCall, from read: any StreamHandler) throws(EtcdError) {
        if isFirst {
            try confirm()
            if chunk.isLast { return call.respond(chunk.parts[0]) }
            call.beginReply(length: answer.length, source: read)
        }
        call.continueReply(chunk.parts[0])
    }
}

extension UnaryCall: ChunkedCall {
    func end(with failure: Status) { fail(failure) }
}
