import EtcdClient
import EtcdGoText
import EtcdKubernetes

/// Bytes, which travel as base64.
struct PageBytes: Codable, Sendable {
    var array: [UInt8]

    init(_ array: [UInt8]) { self.array = array }
    init(from decoder: any Decoder) throws { array = try Base64.decode(Array(String(from: decoder).utf8)) }
    func encode(to encoder: any Encoder) throws { try Base64.encode(array).encode(to: encoder) }
}

/// A revision or a version. It travels as a string, because JavaScript's numbers have only 53 bits.
struct PageRevision: Codable, Sendable {
    var number: Int

    init(_ number: Int) { self.number = number }

    init(from decoder: any Decoder) throws {
        guard let number = Int(try String(from: decoder)), number >= 0 else { throw decoder.malformed }
        self.number = number
    }

    func encode(to encoder: any Encoder) throws { try String(number).encode(to: encoder) }
}

/// A lease's ID, in hexadecimal.
struct PageLeaseID: Codable, Sendable {
    var id: Etcd.LeaseID

    init(_ id: Etcd.LeaseID) { self.id = id }

    init(from decoder: any Decoder) throws {
        guard let bits = UInt64(try String(from: decoder), radix: 16) else { throw decoder.malformed }
        id = Etcd.LeaseID(rawValue: Int64(bitPattern: bits))
    }

    func encode(to encoder: any Encoder) throws { try id.description.encode(to: encoder) }
}

/// A value that is an object of Kubernetes, or may be a Secret that cannot be decoded.
struct PageObject: Encodable {
    /// As text, so that its numbers keep their digits.
    let json: String
    let secrets: [[String]]

    init?(_ value: [UInt8]) {
        if let object = KubernetesObject(value) {
            (json, secrets) = (object.document.json, object.secretPaths)
        } else if KubernetesObject.mayBeSecret(value) {
            // The empty path is the whole value.
            (json, secrets) = ("null", [[]])
        } else {
            return nil
        }
    }
}

struct PagePair: Encodable {
    let key: PageBytes
    let value: PageBytes
    let created: PageRevision
    let modified: PageRevision
    let version: PageRevision
    let lease: PageLeaseID?
    let object: PageObject?

    init(_ pair: Etcd.KeyValue) {
        object = PageObject(pair.value.array)
        (key, value) = (PageBytes(pair.key.array), PageBytes(pair.value.array))
        (created, modified) = (PageRevision(pair.createRevision), PageRevision(pair.modRevision))
        (version, lease) = (PageRevision(pair.version), pair.lease.map(PageLeaseID.init))
    }
}

/// A key, or a folder with the number of its keys.
struct PageEntry: Encodable {
    let key: PageBytes
    let count: Int?

    init(_ key: [UInt8], count: Int? = nil) { (self.key, self.count) = (PageBytes(key), count) }
}

extension Decoder {
    fileprivate var malformed: DecodingError {
        .dataCorrupted(.init(codingPath: codingPath, debugDescription: "not a number of 64 bits"))
    }
}
