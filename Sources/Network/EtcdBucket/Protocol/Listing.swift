import EtcdGoText
import EtcdObjectStore

/// A response to ListObjectsV2.
struct Listing: Equatable {
    /// With whole keys as names.
    var objects: [ObjectPage.Object] = []
    var continuation: String?

    /// Nil unless the keys are what was asked for, in order: a list with a silent gap would hide a part of a backup.
    init?(_ document: XMLElement, prefix: String, after: String?) {
        guard document.name == "ListBucketResult", let isTruncated = document["IsTruncated"].flatMap({ Bool($0) })
        else {
            return nil
        }
        let isEscaped = document["EncodingType"] == "url"
        for entry in document.children where entry.name == "Contents" {
            guard let text = entry["Key"], let key = isEscaped ? URLParts.unescaped(text, plusIsSpace: true) : text,
                let size = entry["Size"].flatMap({ Int($0) }), size >= 0, key.utf8.starts(with: prefix.utf8),
                (objects.last?.name ?? after ?? "").utf8.lexicographicallyPrecedes(key.utf8)
            else { return nil }
            objects.append(ObjectPage.Object(name: key, size: size))
        }
        guard isTruncated else { return }
        guard let token = document["NextContinuationToken"], !token.isEmpty else { return nil }
        continuation = token
    }
}
