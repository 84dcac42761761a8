import EtcdDataDirectory
import EtcdMembership
import EtcdRPC
import EtcdRepair
import FoundationEssentials

extension Standing {
    init(_ state: State, memberID: UInt64, clusterID: UInt64, _ paths: MemberPaths) {
        func absolute(_ path: String) -> String { URL(filePath: path).absoluteURL.path(percentEncoded: false) }
        self.init(
            state, member: Identity.text(memberID), cluster: Identity.text(clusterID),
            dataDirectory: absolute(paths.data))
        if paths.wal != MemberPaths(data: paths.data, wal: "").wal { walDirectory = absolute(paths.wal) }
    }

    /// Answers `call` from another thread, since the file's time may take a slow disk long.
    func answer(_ call: HTTPCall, database: String) {
        guard call.request.method == "GET" else { return call.respond(.methodNotAllowed("GET")) }
        Task {
            var standing = self
            let written = try? FileManager.default.attributesOfItem(atPath: database)[.modificationDate] as? Date
            standing.writtenAt = written.map { Int64($0.timeIntervalSince1970) }
            let body = (try? JSONEncoder().encode(standing)).map(Array.init) ?? []
            call.respond(HTTPResponse(status: 200, headers: [("Content-Type", "application/json")], body: body))
        }
    }
}
