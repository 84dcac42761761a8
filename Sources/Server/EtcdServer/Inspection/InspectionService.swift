import EtcdAPI
import EtcdApplier
import EtcdAuth
import EtcdBackup
import EtcdMVCC
import EtcdRPC
import EtcdUsage
import NIOCore
import NIOPosix

/// `swiftetcd.Inspection`: what `etcdctl du`, `history`, `top` and `backup` ask. It changes no key, and keeps nothing between calls.
///
/// The guards know only etcd's methods, so each method here checks its caller itself.
struct InspectionService {
    let batchers: RequestBatchers
    let large: LargeReads
    let sampler: ActivitySampler
    let backup: ContinuousBackup?

    private var authority: Authority { batchers.authority }

    var methods: [String: Method] {
        Dictionary(
            uniqueKeysWithValues: InspectionMethod.allCases.map { method in
                let handler = Method.unary { call, message in
                    call.answering { try serve(method, call, InspectionRequest(decoding: message)) }
                }
                return (method.rawValue, handler)
            })
    }

    private func serve(_ method: InspectionMethod, _ call: UnaryCall, _ request: InspectionRequest) throws(EtcdError) {
        switch method {
        case .usage:
            try read(call, request.key, request.rangeEnd) { view throws(StoreError) in
                try UsageQuery.run(request, on: view).encoded
            }
        case .lastChange:
            try read(call, request.key, []) { view throws(StoreError) in
                let found = try view.lastChange(of: request.key, through: Int64(request.revision))
                return LastChange(revision: Int(found ?? 0), compactRevision: Int(max(view.compactedRevision, 0)))
                    .encoded
            }
        case .readable:
            batchers.admit(call, { state, caller throws(EtcdError) in try state.requireUser(caller) }) {
                call.answering { call.respond(try readable(call).encoded) }
            }
        case .activity:
            batchers.admit(call, { state, caller throws(EtcdError) in try state.requireRoot(caller) }) {
                call.answering { try sampler.begin(call, request) }
            }
        case .saveBase:
            batchers.admit(call, { state, caller throws(EtcdError) in try state.requireRoot(caller) }) {
                saveBase(call)
            }
        }
    }

    private func saveBase(_ call: UnaryCall) {
        guard let backup else { return call.reply(EtcdError(.failedPrecondition, "this member has no --backup-url")) }
        batchers.readLinearizably(for: call) { view in
            if case .failure(let error) = view { return call.reply(error) }
            backup.saveBase { result in
                switch result {
                case .success(let (line, moment)):
                    call.reply {
                        SavedBase(timeline: line, revision: Int(moment.revision), index: Int(moment.index)).encoded
                    }
                case .failure(let error): call.reply(EtcdError(.failedPrecondition, "\(error)"))
                }
            }
        }
    }

    /// Responds with what `make` finds in a linearizable view, on a reader's thread, if the caller may read the keys.
    private func read(
        _ call: UnaryCall, _ key: [UInt8], _ end: [UInt8],
        _ make: @escaping @Sendable (StoreView) throws(StoreError) -> [UInt8]
    ) throws(EtcdError) {
        guard !key.isEmpty else { throw .emptyKey }
        batchers.readLinearizably(for: call) { view in
            call.answering {
                _ = try view.get()
                let checked = try authority.permitReading(call) { state, caller throws(EtcdError) in
                    try state.check(caller, .read, key, end)
                }
                large.admit(call) { claim in
                    large.readers.submit { _ in
                        do throws(EtcdError) {
                            let view = large.publisher.latest()
                            let response: [UInt8]
                            do throws(StoreError) { response = try make(view) } catch { throw EtcdError(error) }
                            try authority.confirm(checked) { walk throws(EtcdError) in
                                try walk.check(RangeRequest(key: key, rangeEnd: end))
                            }
                            call.reply { withExtendedLifetime(claim) { response } }
                        } catch {
                            call.reply(error)
                        }
                    }
                }
            }
        }
    }

    private func readable(_ call: UnaryCall) throws(EtcdError) -> ReadableRanges {
        var permissions = [Permission(.read, key: [0], rangeEnd: Permission.openEnd)]
        try authority.permit(call) { state, caller throws(EtcdError) in
            try state.requireUser(caller)
            guard !state.isRoot(caller) else { return }
            let roles = state.user(caller.user)?.roles ?? []
            permissions = roles.flatMap { state.role(String(decoding: $0, as: UTF8.self))?.permissions ?? [] }
        }
        return ReadableRanges(permissions.filter { $0.kind.reads && $0.isValid }.map { ($0.key, $0.rangeEnd) })
    }
}
