import EtcdClient
import EtcdDNS

/// What one key holds. Decoding is the slow part of a change, so it is done before the catalog is locked.
struct Entry: Sendable {
    /// Why a key is left out.
    enum Flaw: String, Error {
        case unreadable = "the value is no instance in this layout"
        case tooLarge = "the entry has over 64 instances, over 64 tags, or over 32 KiB of names and metadata"
        case tooMany = "there are as many keys as --max-instances allows"
    }

    /// go-micro writes one to a key, and can read more.
    static let maximumInstances = 64

    /// Lets the instances of a page share the memory of equal names and tags.
    struct Shared {
        fileprivate var names: Set<String> = []
        fileprivate var tags: Set<[String]> = []
    }

    let key: [UInt8]
    /// Nil if the key is deleted or left out.
    private(set) var first: Instance?
    private(set) var flaw: Flaw?

    init(deleting key: [UInt8]) { self.key = key }

    init(_ pair: Etcd.KeyValue, in layout: Etcd.RegistryLayout, sharing shared: inout Shared) {
        key = pair.key.array
        let found = layout.instances(in: pair)
        if found.isEmpty || found.contains(where: { $0.address.isEmpty || $0.service.isEmpty }) {
            flaw = .unreadable
        } else if found.count > Self.maximumInstances
            || found.contains(where: { $0.tags.count > Etcd.ServiceInstance.maximumTags })
            || found.reduce(0, { $0 + $1.byteCount }) > Etcd.ServiceInstance.maximumBytes
        {
            flaw = .tooLarge
        } else {
            let digest = Digest.of(pair.value.array, after: Digest.of(key))
            for (number, var instance) in found.enumerated().reversed() {
                instance.service = shared.names.insert(instance.service).memberAfterInsert
                instance.tags = shared.tags.insert(instance.tags).memberAfterInsert
                first = Instance(instance, key: key, number: number, digest: digest, next: first)
            }
        }
    }
}

/// Hashes that are the same in every process, so that a long poll may go on at another server.
enum Digest {
    /// FNV-1a, mixed so that sums of similar texts' hashes differ.
    static func of(_ bytes: [UInt8], after start: UInt64 = 0xCBF2_9CE4_8422_2325) -> UInt64 {
        var hash = start
        for byte in bytes { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01B3 }
        return mixed(hash)
    }

    /// The last steps of SplitMix64.
    static func mixed(_ number: UInt64) -> UInt64 {
        var number = (number ^ number >> 30) &* 0xBF58_476D_1CE4_E5B9
        number = (number ^ number >> 27) &* 0x94D0_49BB_1331_11EB
        return number ^ number >> 31
    }
}
