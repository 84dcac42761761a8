import EtcdWireFormat
import SwiftProtobuf

/// A request on its way into the log.
///
/// It is encoded again, as etcd's encoder does it, instead of copying the bytes that a client sent: members of other
/// versions would apply fields that this one does not know, and those up to etcd 3.6 read a `range_end` that is present
/// but empty as "every key from here on".
package protocol LogRequest {
    /// The number of bytes that ``encode(into:)`` writes.
    var encodedSize: Int { get }
    /// Appends the encoded message: fields in order, without those that are zero or unknown.
    func encode(into writer: inout WireWriter)
}

extension PutRequest: LogRequest {}
extension PutRequestView: LogRequest {}
extension DeleteRangeRequest: LogRequest {}
extension TxnRequest: LogRequest {}
extension UpdateRequestView: LogRequest {}
extension CompactionRequest: LogRequest {}

/// One of the requests that have generated messages, on its way into the log.
package struct EncodedRequest: LogRequest, Sendable {
    private let bytes: [UInt8]

    /// The request `message`, which was read by ``SwiftProtobuf/Message/init(request:)`` or made here.
    package init(_ message: some SwiftProtobuf.Message) throws {
        bytes = try message.serializedBytes()
    }

    package var encodedSize: Int { bytes.count }

    package func encode(into writer: inout WireWriter) { writer.bytes += bytes }
}

extension SwiftProtobuf.Message {
    /// The message that a client sent as `request`, without fields that this version does not know.
    package init(request: [UInt8]) throws {
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        try self.init(serializedBytes: request, options: options)
    }
}
