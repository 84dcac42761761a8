/// The lease of each key that has one, so that replacing the key needs no read of the database.
struct KeyOwners {
    /// One table of millions of keys would hold up the member for a second whenever it grows.
    private static let tableCount = 256

    private var tables = [[LeasedKey: Int64]](repeating: [:], count: tableCount)

    subscript(key: LeasedKey) -> Int64? {
        get { tables[Self.table(of: key)][key] }
        set { tables[Self.table(of: key)][key] = newValue }
    }

    private static func table(of key: LeasedKey) -> Int { key.hashValue & (tableCount - 1) }
}
