import EtcdGoText
import EtcdObjectStore
import NIOHTTP1

/// An error response of S3 or STS, and what to do about it.
struct Refusal: Sendable {
    enum Reaction: Equatable {
        case retry
        /// Retry with the server's time, in seconds since 1970.
        case correctClock(Int64)
        case switchRegion(String)
        case renewCredentials
        case fail
    }

    /// S3 tolerates 15 minutes. Beyond this many seconds, the clock is the suspect.
    static let skewLimit: Int64 = 240
    /// The server's words go into log lines.
    static let messageLimit = 300
    /// A longer `Retry-After` is left to the caller's own retries.
    static let maximumBackoff = Duration.seconds(5)

    private static let transientCodes: Set = [
        "InternalError", "ServiceUnavailable", "SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded",
        "RequestTimeout", "OperationAborted", "ConditionalRequestConflict", "IDPCommunicationError",
        "KMS.ThrottlingException",
        // The body was corrupted or cut on its way.
        "BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch",
    ]
    private static let credentialCodes: Set = [
        "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAccessKeyId", "SignatureDoesNotMatch",
    ]

    let status: Int
    let code: String
    private let message: String
    private let region: String?
    private let serverTime: Int64?
    let retryAfter: Duration?

    /// Servers echo parts of requests, so `secrets` are cut out of what they say.
    init(status: Int, headers: HTTPHeaders, body: [UInt8], secrets: [String]) {
        let document = XMLElement.parse(body)
        let error = document?.child("Error") ?? document
        func printable(_ text: String?) -> String {
            let hidden = secrets.filter { !$0.isEmpty }.sorted { $0.count > $1.count }.reduce(text ?? "") {
                $0.replacing($1, with: "[hidden]")
            }
            return String(
                decoding: hidden.utf8.prefix(Self.messageLimit).map { (0x20...0x7e).contains($0) ? $0 : 0x3f },
                as: UTF8.self)
        }
        self.status = status
        // A short key may be a part of a code by chance, and decisions depend on the code.
        let told = error?["Code"] ?? ""
        code =
            told.count <= 64 && told.allSatisfy { $0.isASCII && $0.isLetter || "0123456789.".contains($0) }
                && !secrets.contains(told) ? told : ""
        message = printable(error?["Message"])
        region = (headers.first(name: "x-amz-bucket-region") ?? error?["Region"]).flatMap {
            S3Settings.isRegion($0) ? $0 : nil
        }
        serverTime = headers.first(name: "date").flatMap(Self.seconds)
        retryAfter = headers.first(name: "retry-after").flatMap { UInt16($0) }.map { .seconds($0) }
    }

    var isTransient: Bool {
        Self.transientCodes.contains(code) || [408, 429].contains(status) || (status >= 500 && status != 501)
    }

    /// A server that fails, or a gateway before it, does not know whether the request took effect.
    var mayHaveApplied: Bool { status < 300 || (status >= 500 && status != 501 && code != "SlowDown") }

    /// `region` and `now` are what the next request would be signed with.
    func reaction(region current: String, now: Int64) -> Reaction {
        if isTransient { return .retry }
        if [301, 307, 400].contains(status), let region, region != current { return .switchRegion(region) }
        // By the status, since the response to a HEAD has no code.
        if [400, 403].contains(status), let serverTime, abs(serverTime - now) > Self.skewLimit {
            return .correctClock(serverTime)
        }
        return Self.credentialCodes.contains(code) ? .renewCredentials : .fail
    }

    /// The pause after failed attempt number `attempt`, counted from 1. `jitter` is between 0 and 1.
    static func backoff(attempt: Int, first: Duration, retryAfter: Duration?, jitter: Double) -> Duration {
        let ceiling = min(first * (1 << min(attempt - 1, 16)), maximumBackoff)
        return max(ceiling * (0.5 + jitter / 2), min(retryAfter ?? .zero, maximumBackoff))
    }

    /// `subject` is the request, and `permission` what it needs.
    func error(_ subject: String, permission: String) -> ObjectStoreError {
        let advice: String? =
            switch (code, status) {
            case ("NoSuchBucket", _): "create the bucket, or correct the URL"
            case ("InvalidObjectState", _): "it is archived: restore it, and let no lifecycle rule archive the backup"
            case ("RequestTimeTooSkewed", _): "set this machine's clock"
            case _ where Self.credentialCodes.contains(code): "check or renew the credentials"
            case ("AuthorizationHeaderMalformed", _), (_, 300..<400): "check AWS_REGION and AWS_ENDPOINT_URL"
            case (_, 401), (_, 403): "the credentials need the permission \(permission)"
            case (_, 407): "check the user and password in HTTP_PROXY, and NO_PROXY"
            case (_, 413): "raise the limit on request bodies in the proxy before the store"
            case (_, 501):
                "the server must support conditional writes (If-None-Match), ListObjectsV2 and any AWS_S3_SSE"
            case ("", 400..<500) where !isTransient:
                "check that AWS_ENDPOINT_URL names an S3 server, with the right scheme"
            default: nil
            }
        let said = ["\(status)", code, message.isEmpty ? "" : "(\(message))"].filter { !$0.isEmpty }.joined(
            separator: " ")
        return ObjectStoreError(
            isTransient ? .transient : .permanent, "\(subject): \(said)" + (advice.map { "; \($0)" } ?? ""),
            isOutage: isTransient, isSilence: isDown)
    }

    /// Throttling comes from a store that serves. MinIO's `SlowDownRead` does not: it has lost its quorum.
    private var isDown: Bool {
        status >= 500 && isTransient
            && !["SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded", "TooManyRequests"].contains(
                code)
    }

    /// Whether it only says that the object exists, or does not.
    var isAboutObject: Bool { status == 412 || status == 404 && code != "NoSuchBucket" }

    /// Of a date such as `Fri, 24 May 2013 00:00:00 GMT`.
    private static func seconds(_ date: String) -> Int64? {
        let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
        let words = date.split(separator: " ").map(String.init)
        guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
        let text = "\(words[3])-\(Digits.padded(month + 1, 2))-\(words[1])T\(words[4])Z"
        return GoTime.nanoseconds(Array(text.utf8)).map { $0 / 1_000_000_000 }
    }
}
