import EtcdBackend
import EtcdDataDirectory
import EtcdRaftMessages
import EtcdSnapshotTransfer
import EtcdWriteAheadLog
import EtcdZstd

/// Snapshots that travel in chunks, over connections that break at any byte, lose the response, or change a byte.
final class SimulatedTransfers {
    /// What a process has of a transfer.
    private struct Receiver {
        weak var owner: AnyObject?
        let incoming: IncomingTransfer
    }

    private final class Transfer {
        let message: Message
        let database: BackendSnapshot
        let sender: MemberProcess
        let target: SimulatedMachine
        let description: IncomingTransfer.Description
        var outgoing: OutgoingTransfer
        var isSpoilt = false

        init(
            _ message: Message, _ database: BackendSnapshot, from sender: MemberProcess, to target: SimulatedMachine,
            id: UInt64, limits: TransferLimits
        ) {
            (self.message, self.database, self.sender, self.target) = (message, database, sender, target)
            description = IncomingTransfer.Description(
                id: id, term: message.term, index: message.snapshot?.metadata.index ?? 0, size: database.size)
            outgoing = OutgoingTransfer(size: database.size, limits: limits)
        }
    }

    private static let zstd = ChunkCompression(
        name: "zstd", compress: ZstdBlock.compress, decompress: ZstdBlock.decompress)

    private unowned let world: World
    private var random: SimulationRandom
    private var limits = TransferLimits()
    private var receivers: [Int: Receiver] = [:]

    init(world: World) {
        self.world = world
        random = world.simulator.makeRandom()
        limits.chunkBytes = random.pick([1_000, 4_096, 10_000, limits.chunkBytes])
        limits.retryPause = random.pick([5, 30, limits.retryPause])
        limits.resumeTimeout = random.pick([50, 1_000, limits.resumeTimeout])
        limits.holdTimeout = min(limits.holdTimeout, limits.resumeTimeout)
        limits.partialLifetime = random.pick([100, 2_000, limits.partialLifetime])
    }

    /// Begins the transfer, unless the receiver passes for one that takes only etcd's form.
    func takes(_ message: Message, _ database: BackendSnapshot, from sender: MemberProcess, to target: SimulatedMachine)
        -> Bool
    {
        let transfer = Transfer(message, database, from: sender, to: target, id: random.next(), limits: limits)
        let isOlder = random.one(in: 4) || world.settings.mistake == .trustsSnapshotFile
        let step = transfer.outgoing.take(isOlder ? .unsupported : answer(about: transfer), now: sender.machine.clock)
        guard step != .sendWhole else {
            if let incoming = incoming(for: transfer) {
                target.withoutFaults { incoming.makeRoom(forTerm: message.term) }
            }
            return false
        }
        later(transfer, after: 1_000) { [self] in carryOut(step, transfer) }
        return true
    }

    private func later(_ transfer: Transfer, after delay: Int64, _ body: @escaping () -> Void) {
        world.simulator.after(delay) { if transfer.sender.isAlive { body() } }
    }

    private func link(of transfer: Transfer) -> SimulatedNetwork.Condition {
        world.network[transfer.sender.machine.number, transfer.target.number]
    }

    /// Nil if the receiver cannot be reached.
    private func incoming(for transfer: Transfer) -> IncomingTransfer? {
        let target = transfer.target
        guard !link(of: transfer).isBlocked, target.process?.isPaused != true, target.isAtHome,
            let directory = target.process?.opened.snapshots ?? target.repair?.repair.directory.snapshots
        else { return nil }
        let owner: AnyObject? = target.process ?? target.repair
        if receivers[target.number]?.owner !== owner {
            _ = try? target.withoutFaults { try directory.removeUnfinishedDatabases() }
            receivers[target.number] = Receiver(owner: owner, incoming: IncomingTransfer(directory, limits: limits))
        }
        guard let incoming = receivers[target.number]?.incoming else { return nil }
        if target.withoutFaults({ incoming.expire(now: target.clock) }) {
            world.recorder.note(.transferExpired, target.number)
        }
        return incoming
    }

    private func answer(about transfer: Transfer) -> OutgoingTransfer.Answer {
        incoming(for: transfer).map { .has(bytes: $0.progress.offset(of: transfer.description.id)) } ?? .unanswered
    }

    private func carryOut(_ step: OutgoingTransfer.Step, _ transfer: Transfer) {
        switch step {
        case .sendWhole: world.recorder.violate("a transfer changes its form")
        case .giveUp: report(transfer, succeeded: false)
        case .sendChunks(let offset): send(transfer, from: offset)
        case .ask(let pause):
            later(transfer, after: pause * 1_000 + random.delay(around: link(of: transfer).latency)) { [self] in
                // An answer may be older than the last write of the broken connection.
                var answer = answer(about: transfer)
                if case .has(let bytes) = answer, random.one(in: 4) {
                    answer = .has(bytes: bytes - random.below(bytes))
                }
                carryOut(transfer.outgoing.take(answer, now: transfer.sender.machine.clock), transfer)
            }
        }
    }

    private func send(_ transfer: Transfer, from offset: Int) {
        if offset > 0 { world.recorder.note(.transferResumed, transfer.target.number, UInt64(offset)) }
        world.recorder.check(
            transfer.outgoing.needsDatabase || offset == transfer.description.size, "a released database is to be sent")
        let (id, compression) = (transfer.description.id, random.one(in: 4) ? nil : Self.zstd)
        var encoder = ChunkEncoder(transfer: id, compression: compression, limits: limits)
        var body: [UInt8] = []
        do {
            try encoder.encode(transfer.database, from: offset) { header, chunk in
                body += header
                body += chunk
            }
        } catch {
            return report(transfer, succeeded: false)
        }
        if !world.isHealed, !body.isEmpty, random.one(in: 20) {
            body[random.below(body.count)] ^= 1
            transfer.isSpoilt = true
        }
        carry(body[...], of: transfer, ChunkDecoder(transfer: id, compression: compression))
    }

    private func carry(_ rest: ArraySlice<UInt8>, of transfer: Transfer, _ decoder: ChunkDecoder) {
        later(transfer, after: 4 * random.delay(around: link(of: transfer).latency)) { [self] in
            let target = transfer.target
            guard let incoming = incoming(for: transfer), !breaks() else { return broke(transfer) }
            do {
                guard !rest.isEmpty else { return try finish(transfer, incoming) }
                let part = random.one(in: 3) ? rest : rest.prefix(1 + random.below(rest.count))
                var decoder = decoder
                try part.withUnsafeBytes {
                    try incoming.write($0, of: transfer.description, through: &decoder, now: target.clock)
                }
                carry(rest.dropFirst(part.count), of: transfer, decoder)
            } catch {
                if let error = error as? TransferError, error != .unknownTransfer, error != .superseded {
                    world.recorder.check(transfer.isSpoilt, "m\(target.number) refused a sound transfer: \(error)")
                }
                if target.powerIsLost { target.fail("snapshot", error) }
                report(transfer, succeeded: false)
            }
        }
    }

    private func breaks() -> Bool { !world.isHealed && random.one(in: 5) }

    private func broke(_ transfer: Transfer) {
        carryOut(transfer.outgoing.connectionBroke(now: transfer.sender.machine.clock), transfer)
    }

    private func finish(_ transfer: Transfer, _ incoming: IncomingTransfer) throws {
        let (target, description) = (transfer.target, transfer.description)
        target.mayLackChecksums = true
        if try incoming.finish(
            description, check: { try SentDatabase.check($0, index: description.index, on: target.disk) })
        {
            target.process?.tellRaft(.messages([transfer.message]))
            target.repair?.take(transfer.message)
        }
        transfer.outgoing.awaitVerdict(quietFor: random.within(0...2 * limits.holdTimeout))
        if breaks() { broke(transfer) } else { report(transfer, succeeded: true) }
    }

    private func report(_ transfer: Transfer, succeeded: Bool) {
        later(transfer, after: 1_000) {
            transfer.sender.send(.loop(.snapshotReported(to: transfer.message.to, succeeded: succeeded)))
        }
    }
}
