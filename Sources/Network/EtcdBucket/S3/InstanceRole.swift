import EtcdGoText
import EtcdObjectStore
import FoundationEssentials
import NIOHTTP1

/// Gets the credentials of an EC2 instance's role from version 2 of its metadata service, never through a proxy.
struct InstanceRole {
    /// EC2 offers new credentials at least five minutes before the old ones expire, so no clock has to be right.
    static let renewal = Duration.seconds(120)
    /// The longest that they last. If they end sooner, S3 says so.
    static let lifetime = Duration.seconds(6 * 3_600)
    private static let roles = "/latest/meta-data/iam/security-credentials/"

    let endpoint: Endpoint
    let cancellation: Cancellation
    private let http = HTTPConnections(caBundle: nil, timeout: .seconds(5))

    func credentials() throws(ObjectStoreError) -> Credentials {
        let token = try ask(
            .PUT, "/latest/api/token", ["x-aws-ec2-metadata-token-ttl-seconds": "60", "content-length": "0"])
        guard URLParts.isName(token, besides: "+/=_-.") else { throw failure("it has sent no token") }
        let headers: HTTPHeaders = ["x-aws-ec2-metadata-token": token]
        let role = try ask(.GET, Self.roles, headers).prefix { !$0.isNewline }
        guard URLParts.isName(role, besides: "+=,.@_-") else { throw failure("it names no role") }
        let json = try ask(.GET, Self.roles + role, headers)
        let fields = (try? JSONDecoder().decode([String: String].self, from: Data(json.utf8))) ?? [:]
        let credentials = Credentials(
            keyID: fields["AccessKeyId"] ?? "", secret: fields["SecretAccessKey"] ?? "", sessionToken: fields["Token"])
        guard credentials.isWellFormed else { throw failure("it has no credentials for the role \(role)") }
        return credentials
    }

    private func ask(_ method: HTTPMethod, _ path: String, _ headers: HTTPHeaders) throws(ObjectStoreError) -> String {
        var head = HTTPRequestHead(version: .http1_1, method: method, uri: endpoint.path + path, headers: headers)
        head.headers.add(name: "host", value: endpoint.authority)
        let (response, body): (HTTPResponse, [UInt8])
        do {
            response = try http.send(head, body: [], to: endpoint, cancellation: cancellation)
            body = try response.document()
        } catch {
            throw error.error.kind == .cancelled
                ? .cancelled : failure("\(error.error); a container needs a hop limit of 2")
        }
        guard response.status == 200 else {
            throw failure("status \(response.status) for \(path); has the instance a role?")
        }
        return String(String(decoding: body, as: UTF8.self).trimmed)
    }

    private func failure(_ reason: String) -> ObjectStoreError {
        ObjectStoreError(.transient, "EC2's metadata service: \(reason)")
    }
}
