import EtcdConfiguration
import EtcdDataDirectory
import EtcdDisk
import EtcdGoText
import FoundationEssentials

/// `proxy/cluster` in the data directory: the cluster's peer URLs as last seen, as etcd keeps them.
struct ProxyV2ClusterFile {
    /// Room for ten thousand URLs.
    private static let longest = 1 << 20

    private struct Content: Decodable {
        var urls: [String]?

        enum CodingKeys: String, CodingKey { case urls = "PeerURLs" }
    }

    let directory: String
    var path: String { directory + "/cluster" }

    init(_ configuration: MemberConfiguration) { directory = configuration.dataDirectory + "/proxy" }

    /// Nil if there is no file, or it names nobody to ask.
    func read() throws(StartError) -> [String]? {
        guard POSIXDisk().exists(path) else { return nil }
        let bytes = try explaining("cannot read \(path)") {
            try POSIXDisk().open(path, .read).read(at: 0, count: Self.longest)
        }
        guard let content = try? JSONDecoder().decode(Content.self, from: Data(bytes)) else {
            throw StartError(
                "\(path) is not a list of peer URLs; remove it, and the proxy begins with those of its flags")
        }
        return content.urls?.isEmpty == false ? content.urls : nil
    }

    /// Replaces the file, so that a crash leaves the old one or the new one.
    func write(_ urls: [String]) throws(DiskError) {
        let (disk, unfinished) = (POSIXDisk(), path + ".bak")
        let file = try disk.open(unfinished, .create)
        defer { file.close() }
        try file.truncate(to: 0)
        try file.write(Array("{\"PeerURLs\":[\(urls.map(JSONString.quoted).joined(separator: ","))]}".utf8), at: 0)
        try file.synchronize()
        try disk.rename(unfinished, to: path)
        try disk.synchronizeDirectory(directory)
    }
}
