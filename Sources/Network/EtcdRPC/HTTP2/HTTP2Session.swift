import CEtcdNGHTTP2
import EtcdFlowControl
import EtcdInvariants

/// An HTTP/2 session of libnghttp2, for either side: bytes in, bytes out, callbacks in between. It has no socket and
/// no clock. Windows open as the application takes bytes (`consume`), never by themselves. It belongs to the event loop
/// of its connection.
final class HTTP2Session: @unchecked Sendable {
    var raw: OpaquePointer?
    /// The connection. It owns the session, and nothing else feeds or pulls the session, so it exists whenever it is
    /// called.
    unowned(unsafe) let delegate: any HTTP2SessionDelegate
    @exclusivity(unchecked) private(set) var streams: [HTTP2Stream] = []
    /// Streams whose queue fell under the low-water mark since the last check.
    var drainedStreams: [HTTP2Stream] = []
    /// The queue length at which a waiting producer may resume.
    let lowWaterMark: Int

    /// The stream whose header block is arriving; blocks never interleave.
    var headerStream: HTTP2Stream?
    /// Whether that block opens its stream, on the server's side.
    var isRequestBlock = false
    /// The fields of that block. There is one for all requests, as their blocks never interleave.
    let requestHead = RequestHead()
    var rules = RequestRules()
    let isServer: Bool
    var headerListSize = 0
    let maximumHeaderList: Int
    /// Bytes that nghttp2 gave and that did not fit the last buffer.
    private var leftover: UnsafeRawBufferPointer?
    var output = UnsafeMutableRawBufferPointer(start: nil, count: 0)
    var outputCount = 0
    var isBlocked = false
    /// Whether code of nghttp2 is on the stack, so that the session must not be torn down.
    private(set) var isInside = false
    /// The queued bytes of all streams.
    var pendingBytes = 0
    /// How many of them ``SharedBodies`` counts.
    var sharedBytes = 0
    /// The bytes of DATA that went out so far.
    var sentBytes = 0
    /// Whether the peer sent a GOAWAY that is against the protocol but harmless.
    var hasPeerLeft = false
    /// Whether HEADERS or DATA went out; the owner resets it.
    var hasSentHeadersOrData = false
    /// Why the session cannot go on; nil while it can.
    private(set) var failure: String?
    var tookLargeHead = false
    /// Reads request headers before nghttp2 does; nil for a client's session.
    let largeHeads: LargeHeads?
    var takenCalls = 0

    /// The least room that is worth a pull: the largest DATA payload that nghttp2 makes, with its frame header.
    static let minimumOutput = 16_384 + 9

    init(server: Bool, settings: Settings, lowWaterMark: Int, delegate: any HTTP2SessionDelegate) {
        self.delegate = delegate
        isServer = server
        largeHeads = server ? LargeHeads() : nil
        self.lowWaterMark = lowWaterMark
        maximumHeaderList = Int(settings.maximumHeaderList)
        let user = Unmanaged.passUnretained(self).toOpaque()
        let code =
            server
            ? nghttp2_session_server_new2(&raw, Self.callbacks, user, Self.serverOptions)
            : nghttp2_session_client_new2(&raw, Self.callbacks, user, Self.clientOptions)
        invariant(code == 0 && raw != nil, "HTTP2Session: nghttp2 could not create a session (\(code))")
        var entries = [
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE.rawValue),
                value: UInt32(settings.streamWindow)),
            nghttp2_settings_entry(
                settings_id: Int32(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE.rawValue), value: settings.maximumHeaderList),
        ]
        if server {
            entries.append(
                nghttp2_settings_entry(
                    settings_id: Int32(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS.rawValue),
                    value: settings.maximumStreams))
        } else {
            entries.append(
                nghttp2_settings_entry(settings_id: Int32(NGHTTP2_SETTINGS_ENABLE_PUSH.rawValue), value: 0))
        }
        nghttp2_submit_settings(raw, Self.noFlags, entries, entries.count)
        nghttp2_session_set_local_window_size(raw, Self.noFlags, 0, settings.connectionWindow)
    }

    deinit {
        if let raw { nghttp2_session_del(raw) }
    }

    // MARK: Bytes

    /// Feeds what the peer sent. Afterwards `failure` says whether the session can go on.
    func receive(_ bytes: UnsafeRawBufferPointer) {
        guard let largeHeads else { return read(bytes) }
        largeHeads.pass(bytes) { read($0) }
        if largeHeads.isBeyondLimit, failure == nil { failure = "a request's headers are too large" }
    }

    private func read(_ bytes: UnsafeRawBufferPointer) {
        guard let raw, failure == nil, let base = bytes.baseAddress else { return }
        isInside = true
        let count = nghttp2_session_mem_recv(raw, base.assumingMemoryBound(to: UInt8.self), bytes.count)
        isInside = false
        if count < 0 { failure = String(cString: nghttp2_strerror(Int32(count))) }
    }

    /// Fills the front of `buffer` with what is to be sent and returns the number of bytes. `hasMore` then says whether
    /// there is more for another buffer.
    func pull(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        guard let raw else { return 0 }
        output = buffer
        outputCount = 0
        isBlocked = false
        isInside = true
        defer {
            isInside = false
            output = UnsafeMutableRawBufferPointer(start: nil, count: 0)
        }
        while true {
            if let rest = leftover {
                let room = output.count - outputCount
                let part = min(room, rest.count)
                append(UnsafeRawBufferPointer(rebasing: rest[..<part]))
                leftover = part == rest.count ? nil : UnsafeRawBufferPointer(rebasing: rest[part...])
                if leftover != nil { break }
            }
            if output.count - outputCount < Self.minimumOutput {
                isBlocked = true
                break
            }
            var bytes: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(raw, &bytes)
            guard count > 0, let bytes else {
                if count < 0 { failure = String(cString: nghttp2_strerror(Int32(count))) }
                break
            }
            leftover = UnsafeRawBufferPointer(start: bytes, count: count)
        }
        return outputCount
    }

    /// Whether the last `pull` ended because the buffer was full.
    var hasMore: Bool { isBlocked || leftover != nil }

    /// Whether much work has arrived since the last call: a large header block or part of one, or more than `calls`
    /// calls that began or were reset.
    func hasTakenMuch(calls: Int) -> Bool {
        defer {
            tookLargeHead = false
            takenCalls = 0
        }
        return tookLargeHead || takenCalls > calls || headerStream != nil && headerListSize > ReadSize.largeHead
    }

    /// Whether neither side has anything left to send.
    var isFinished: Bool {
        guard let raw, failure == nil else { return true }
        return nghttp2_session_want_read(raw) == 0 && nghttp2_session_want_write(raw) == 0
    }

    func append(_ bytes: UnsafeRawBufferPointer) {
        guard let from = bytes.baseAddress, let base = output.baseAddress else { return }
        (base + outputCount).copyMemory(from: from, byteCount: bytes.count)
        outputCount += bytes.count
    }

    /// Closes all streams with `code` and frees nghttp2's session. Must not be called from a callback.
    func tearDown(code: UInt32) {
        invariant(!isInside, "HTTP2Session: torn down from one of its own callbacks")
        guard let raw else { return }
        let open = streams
        streams = []
        drainedStreams = []
        headerStream = nil
        leftover = nil
        self.raw = nil
        nghttp2_session_del(raw)
        for stream in open {
            stream.session = nil
            stream.closed(code: code)
        }
    }

    /// Calls the producers whose queues have drained, and returns whether there were any. What they add is for the next
    /// `pull`.
    func notifyDrained() -> Bool {
        guard !drainedStreams.isEmpty else { return false }
        let list = drainedStreams
        drainedStreams = []
        for stream in list where stream.session != nil { stream.drained() }
        return true
    }

    // MARK: Frames

    /// Responds on `stream` with headers, followed by its queued and future data. Without a body the headers also end
    /// the stream.
    func submitResponse(_ stream: HTTP2Stream, _ fields: UnsafeBufferPointer<nghttp2_nv>, hasBody: Bool) {
        guard let raw, stream.session != nil else { return }
        var provider = Self.provider(for: stream)
        let code =
            hasBody
            ? nghttp2_submit_response(raw, stream.id, fields.baseAddress, fields.count, &provider)
            : nghttp2_submit_response(raw, stream.id, fields.baseAddress, fields.count, nil)
        if !hasBody { stream.hasEnded = true }
        check(code, stream)
    }

    /// Opens `stream` with headers, followed by its queued and future data.
    func submitRequest(_ stream: HTTP2Stream, _ fields: UnsafeBufferPointer<nghttp2_nv>) -> Bool {
        guard let raw else { return false }
        var provider = Self.provider(for: stream)
        let user = Unmanaged.passUnretained(stream).toOpaque()
        let id = nghttp2_submit_request(raw, nil, fields.baseAddress, fields.count, &provider, user)
        guard id > 0 else { return false }
        stream.id = id
        attach(stream)
        return true
    }

    /// Sends the fields that end `stream`, ahead of any data that still waits.
    func submitTrailers(_ stream: HTTP2Stream, _ fields: UnsafeBufferPointer<nghttp2_nv>) {
        guard let raw, stream.session != nil else { return }
        stream.hasEnded = true
        check(nghttp2_submit_trailer(raw, stream.id, fields.baseAddress, fields.count), stream)
    }

    /// Signals that `stream`'s queue has data again, or has ended.
    func resume(_ stream: HTTP2Stream) {
        guard let raw, stream.session != nil else { return }
        // nghttp2 refuses this when the stream is not waiting for data; then it is not needed.
        _ = nghttp2_session_resume_data(raw, stream.id)
    }

    /// Ends `stream` at once with HTTP/2's error `code`.
    func reset(_ stream: HTTP2Stream, code: UInt32) {
        guard let raw, stream.session != nil else { return }
        nghttp2_submit_rst_stream(raw, Self.noFlags, stream.id, code)
    }

    /// Ends `stream` at once with HTTP/2's error `code`, though the peer has done nothing wrong.
    func abandon(_ stream: HTTP2Stream, code: UInt32) {
        stream.hasEnded = true
        stream.isAbandoned = true
        reset(stream, code: code)
    }

    func submitPing(_ payload: UInt64) {
        guard let raw else { return }
        withUnsafeBytes(of: payload) { bytes in
            _ = nghttp2_submit_ping(raw, Self.noFlags, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self))
        }
    }

    /// Announces that the session will end, without refusing streams that are in flight.
    func submitShutdownNotice() {
        if let raw { nghttp2_submit_shutdown_notice(raw) }
    }

    /// Refuses all streams after the last one that was seen.
    func submitGoAway(code: UInt32, debug: StaticString = "") {
        guard let raw else { return }
        let last = nghttp2_session_get_last_proc_stream_id(raw)
        nghttp2_submit_goaway(raw, Self.noFlags, last, code, debug.utf8Start, debug.utf8CodeUnitCount)
    }

    /// Makes nghttp2 ignore all further frames, also the rest of the bytes that it is reading.
    func stopReading(code: UInt32) {
        if let raw { nghttp2_session_terminate_session(raw, code) }
    }

    /// Opens the connection's window by what has arrived, once that is worth an update.
    func openConnectionWindow() {
        guard let raw else { return }
        let increment = LinkWindow.update(
            used: Int(nghttp2_session_get_effective_recv_data_length(raw)),
            of: Int(nghttp2_session_get_effective_local_window_size(raw)))
        if increment > 0 { nghttp2_submit_window_update(raw, Self.noFlags, 0, Int32(increment)) }
    }

    /// Changes the size of the connection's window. A smaller one takes effect as the peer uses up what it has.
    func setConnectionWindow(_ size: Int) {
        if let raw { nghttp2_session_set_local_window_size(raw, Self.noFlags, 0, Int32(min(size, Self.largestWindow))) }
    }

    /// Opens the window of `stream` by `count` bytes that the application has taken.
    func consume(_ stream: HTTP2Stream, _ count: Int) {
        guard let raw, stream.session != nil, count > 0 else { return }
        nghttp2_session_consume_stream(raw, stream.id, count)
    }

    /// Lets the peer send `ahead` bytes on `stream` beyond a full initial window; fewer if it is negative. An update of
    /// less than half a `window` is left for later.
    func openWindow(of stream: HTTP2Stream, ahead: Int, window: Int) {
        guard let raw, stream.session != nil, !stream.remoteEnded else { return }
        let initial = Int(nghttp2_session_get_local_settings(raw, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE))
        let open =
            Int(nghttp2_session_get_stream_effective_local_window_size(raw, stream.id))
            - Int(nghttp2_session_get_stream_effective_recv_data_length(raw, stream.id))
        let increment = min(initial + ahead, Self.largestWindow) - open
        if increment >= min(window, initial) / 2 { widenWindow(of: stream, by: increment) }
    }

    /// Lets the peer send `increment` more bytes on `stream`.
    func widenWindow(of stream: HTTP2Stream, by increment: Int) {
        guard let raw, increment > 0, !stream.remoteEnded else { return }
        nghttp2_submit_window_update(raw, Self.noFlags, stream.id, Int32(increment))
    }

    /// Whether the peer's window for `stream` has room.
    func maySend(on stream: HTTP2Stream) -> Bool {
        guard let raw, stream.session != nil else { return false }
        return nghttp2_session_get_stream_remote_window_size(raw, stream.id) > 0
    }

    /// Half of what HTTP/2 allows, which leaves room for the initial window to grow.
    private static let largestWindow = 1 << 30

    /// Keeps count of what the streams have queued.
    func queued(_ count: Int) { pendingBytes += count }

    private func check(_ code: Int32, _ stream: HTTP2Stream) {
        guard code != 0, let raw else { return }
        nghttp2_submit_rst_stream(raw, Self.noFlags, stream.id, NGHTTP2_INTERNAL_ERROR.rawValue)
    }

    func attach(_ stream: HTTP2Stream) {
        stream.session = self
        stream.slot = streams.count
        streams.append(stream)
    }

    func detach(_ stream: HTTP2Stream) {
        let last = streams.count - 1
        if stream.slot != last {
            streams[stream.slot] = streams[last]
            streams[stream.slot].slot = stream.slot
        }
        streams.removeLast()
        stream.session = nil
        pendingBytes -= stream.outbound.pendingBytes
        sharedBytes -= stream.outbound.sharedBytes
        stream.outbound.removeAll()
    }

    private static func provider(for stream: HTTP2Stream) -> nghttp2_data_provider {
        var provider = nghttp2_data_provider()
        provider.source.ptr = Unmanaged.passUnretained(stream).toOpaque()
        provider.read_callback = readData
        return provider
    }
}
