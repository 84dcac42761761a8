import EtcdAPI
import EtcdMVCC
import EtcdWireFormat

extension ChunkedRange {
    /// A `RangeStreamResponse`, in parts. The last one has the header, `more` and `count`.
    package typealias Message = (parts: [[UInt8]], isLast: Bool)

    /// The next message of a stream, with about `limit` bytes, made on the threads for `diskReads`. Nil after a step of measuring, or
    /// if it has raised `diskReads`; it goes on in the `newest` view then.
    package func nextMessage(
        _ header: ResponseHeader, until limit: Int, pairs: Int? = nil, _ diskReads: inout DiskReads,
        newest: @autoclosure () -> StoreView
    ) throws(EtcdError) -> Message? {
        let isPrepared = try prepare(pairs: pairs ?? Self.pairsPerStep)
        if isPrepared ? diskReads != .many && Self.waitForDisk([self], inNext: limit) : measuringWaitsForDisk {
            diskReads = .many
            _ = move(to: newest())
            return nil
        }
        guard isPrepared else { return nil }
        var writer = WireWriter(capacity: min(limit, length))
        let hasMore = try write(to: &writer, until: limit)
        let written = writer.bytes
        if hasMore { return ([KeyValueResponse.streamPieceHead(length: written.count), written], false) }
        let end = RangeResponseWriter(header: nil).finish(more: more, count: count).bytes
        return (
            [KeyValueResponse.streamPieceHead(length: written.count + end.count, header: header), written, end], true
        )
    }
}
