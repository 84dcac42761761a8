import EtcdAPI
import EtcdMVCC
import EtcdWireFormat

extension ChunkedRange {
    /// A `RangeStreamResponse`, in parts. The last one has the header, `more` and `count`.
    package typealias Message = (parts: [[UInt8]], isLast: Bool)

    /// A step of measuring on the threads for `diskReads`. If the next needs others, it raises `diskReads` and goes on in the `newest`
    /// view. Returns true when the range is prepared.
    package func prepare(
        pairs: Int? = nil, _ diskReads: inout DiskReads, newest: @autoclosure () -> StoreView
    ) throws(EtcdError) -> Bool {
        if try prepare(pairs: pairs ?? Self.pairsPerStep) { return true }
        if measuringWaitsForDisk { goCold(&diskReads, newest()) }
        return false
    }

    private func goCold(_ diskReads: inout DiskReads, _ newest: StoreView) {
        diskReads = .many
        _ = move(to: newest)
    }

    /// The next message of a stream, with about `limit` bytes, made on the threads for `diskReads`. Nil after a step of measuring, or
    /// if it has raised `diskReads`; it goes on in the `newest` view then.
    package func nextMessage(
        _ header: ResponseHeader, until limit: Int, pairs: Int? = nil, _ diskReads: inout DiskReads,
        newest: @autoclosure () -> StoreView
    ) throws(EtcdError) -> Message? {
        guard try prepare(pairs: pairs, &diskReads, newest: newest()) else { return nil }
        if diskReads != .many && Self.waitForDisk([self], inNext: limit) {
            goCold(&diskReads, newest())
            return nil
        }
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
