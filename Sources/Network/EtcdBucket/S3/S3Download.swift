import EtcdObjectStore
import NIOHTTP1

/// An object's bytes. After a broken connection it asks for the rest of the same object.
final class S3Download: ByteSource {
    private let client: S3Client
    private var request: S3Request
    private var response: HTTPResponse?
    private let size: Int?
    private let tag: String?
    private var offset = 0
    private(set) var canResume = true

    /// Nil if there is no such object.
    static func open(_ key: String, _ client: S3Client) throws(ObjectStoreError) -> S3Download? {
        let request = S3Request(method: .GET, key: key, permission: "s3:GetObject and s3:ListBucket", isStreamed: true)
        let response: HTTPResponse
        do {
            response = try client.perform(request).response
        } catch {
            // Any other 404 is a missing bucket or a gateway's, and says nothing about the object.
            guard error.refusal?.code == "NoSuchKey" else { throw error.error }
            return nil
        }
        guard response.status == 200,
            ["content-length", "transfer-encoding"].contains(where: response.headers.contains(name:))
        else {
            client.leaveServer()
            throw ObjectStoreError(.transient, "the response for \(client.url(key)) is partial or has no length")
        }
        return S3Download(client, request, response)
    }

    private init(_ client: S3Client, _ request: S3Request, _ response: HTTPResponse) {
        self.client = client
        self.request = request
        self.response = response
        size = response.headers.first(name: "content-length").flatMap { Int($0) }
        tag = response.headers.first(name: "etag")
    }

    func read() throws(ObjectStoreError) -> [UInt8]? {
        guard !client.cancellation.isCancelled else { throw .cancelled }
        var failure = ObjectStoreError(.transient, "the response ends early")
        for _ in 0..<S3Request.usualAttempts {
            let current = if let response { response } else { try resume() }
            response = current
            do {
                if let chunk = try current.read() {
                    offset += chunk.count
                    return chunk
                }
                if offset == size ?? offset { return nil }
            } catch {
                failure = error.error
            }
            response = nil
            client.leaveServer()
            if failure.kind == .cancelled { throw failure }
        }
        throw ObjectStoreError(failure.kind, "GET \(client.url(request.key)): \(failure)", isSilence: failure.isSilence)
    }

    private func resume() throws(ObjectStoreError) -> HTTPResponse {
        var lost: ObjectStoreError {
            canResume = false
            client.leaveServer()
            return ObjectStoreError(
                .transient, "the download of \(client.url(request.key)) broke off, and cannot be resumed")
        }
        guard let tag, let size, offset < size else { throw lost }
        request.headers = ["range": "bytes=\(offset)-", "if-match": tag]
        request.attempts = S3Request.attemptsMidway
        let response: HTTPResponse
        do {
            response = try client.perform(request).response
        } catch {
            throw [404, 412].contains(error.refusal?.status) ? lost : error.error
        }
        guard response.headers.first(name: "etag") == tag,
            response.headers.first(name: "content-range") == "bytes \(offset)-\(size - 1)/\(size)"
        else { throw lost }
        return response
    }
}
