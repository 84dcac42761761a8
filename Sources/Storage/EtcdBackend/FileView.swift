import EtcdBolt

/// A read transaction on the file with its `key` bucket looked up once.
///
/// Every view made from it keeps it alive. The pages that it pins can be reused once the last of them is released.
final class FileView: @unchecked Sendable {
    let transaction: ReadTransaction
    let keyBucket: Bucket
    let damage: DamageRecord

    init(_ database: Database, path: String, damage: DamageRecord) throws(BackendError) {
        self.damage = damage
        let found: Bucket?
        do throws(BoltError) {
            transaction = try database.beginRead()
            found = try transaction.bucket(BackendBucket.key.name)
        } catch {
            throw damage.noting(.bolt(error))
        }
        guard let found else { throw .corrupt(path: path, what: "there is no bucket `key`") }
        keyBucket = found
    }

    deinit { transaction.close() }
}
