import EtcdAPI
import Testing

@testable import EtcdApplier

/// Answers that are made in pieces.
enum Pieces {
    /// The pieces of the answer that `make` makes must be `whole`, however long they are; nil stands for a refusal.
    static func expect(
        _ whole: [UInt8]?, _ make: () throws(EtcdError) -> ReadAnswer,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        for size in [1, 7, 20, 1000, 1 << 20] {
            let joined = try? joined(try make(), size)
            #expect(joined == whole, "pieces of \(size)", sourceLocation: sourceLocation)
        }
    }

    static func joined(_ answer: ReadAnswer, _ size: Int) throws -> [UInt8] {
        while try !answer.prepare() {}
        var bytes: [UInt8] = []
        while answer.unwritten > 0 {
            let piece = try answer.nextChunk(size)
            #expect(!piece.isEmpty)
            bytes += piece
        }
        #expect(bytes.count == answer.length)
        return bytes
    }
}
