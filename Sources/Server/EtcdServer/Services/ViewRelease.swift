import EtcdApplier
import EtcdMVCC
import EtcdRPC
import NIOCore

/// Runs the timers of a ``HeldView``. Confined to the call's event loop from the first chunk on.
final class ViewRelease: @unchecked Sendable {
    private let publisher: StorePublisher
    private var held: HeldView?
    private var isWaiting = false
    private var timeout: ResponseTimeout?
    private var link: LinkProgress?

    init(_ view: StoreView, _ reads: LargeReads) {
        (publisher, held) = (reads.publisher, HeldView(view, copies: reads.copies, quota: reads.quota))
    }

    /// Starts the timeouts, which run until ``end()``.
    func watch(on eventLoop: any EventLoop, link: LinkProgress?, tooSlow: @escaping @Sendable () -> Void) {
        self.link = link
        timeout = ResponseTimeout(eventLoop, LargeReads.timeouts, link: link) { [weak self] in
            guard let self, let ends = held?.timeOut() else { return }
            if ends { return tooSlow() }
            _ = self.link?.check()
            watch(on: eventLoop, link: self.link, tooSlow: tooSlow)
        }
    }

    func noteChunk() { timeout?.note() }

    func end() {
        timeout.take()?.end()
        (link, held) = (nil, nil)
    }

    /// After a wait, `resume` is called.
    func nextStep(
        isWritable: Bool, bytes: Int, on eventLoop: any EventLoop, move: (StoreView) -> Bool,
        resume: @escaping @Sendable () -> Void
    ) -> HeldView.Step {
        let step = held?.nextStep(newest: publisher.latest(), isWritable: isWritable, bytes: bytes, move: move) ?? .end
        if step == .wait, !exchange(&isWaiting, with: true) {
            eventLoop.scheduleTask(in: .milliseconds(HeldView.waitMilliseconds)) { [weak self] in
                self?.isWaiting = false
                resume()
            }
        }
        return step
    }
}
