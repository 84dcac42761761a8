/// One change of one key, as the applier posts it.
package struct WatchChange: Sendable {
    /// Whether the key was deleted.
    package var isDelete: Bool
    /// Whether the change made the key exist (its create revision is this revision).
    package var isCreate: Bool
    /// The key.
    package var key: [UInt8]
    /// The stored `mvccpb.KeyValue`; for a delete one with the key and the mod revision only.
    package var encodedKeyValue: [UInt8]
    /// The revision of the transaction that made the change.
    package var revision: Int64
    /// The change's position in its transaction, from 0.
    package var sub: Int64

    /// A change with these values.
    package init(
        isDelete: Bool, isCreate: Bool, key: [UInt8], encodedKeyValue: [UInt8], revision: Int64, sub: Int64
    ) {
        self.isDelete = isDelete
        self.isCreate = isCreate
        self.key = key
        self.encodedKeyValue = encodedKeyValue
        self.revision = revision
        self.sub = sub
    }
}
