import EtcdClient
import EtcdCommandLine
import EtcdGoText

/// `etcdctl services`: lists the registered instances, and follows their changes.
enum Services {
    private static let follow = Flag(
        "follow", "f", false, "go on, and print a line for each instance that comes, changes, fails or goes")
    private static let tags = Flag("tag", nil, [String](), "only instances that have all of these tags")
    private static let all = Flag(
        "all", nil, false, "also failing and draining instances, which a terminal always shows")
    /// A cluster that keeps failing is not asked more often than this.
    private static let pauseBeforeListing = Duration.milliseconds(500)
    private static let pauseBetweenProbes = Duration.seconds(1)

    static let command = Command(
        cluster: "services", "[name]", "Lists the registered instances of services, or follows them",
        flags: [follow.definition, tags.definition, all.definition] + LayoutFlags.all
    ) { invocation in
        guard invocation.arguments.count <= 1 else {
            throw CommandFailure(.badArguments, "services command takes one name at most")
        }
        let (name, layout) = (invocation.arguments.first, try LayoutFlags.layout(invocation))
        if name == nil { _ = try refusing { try layout.allKeys() } }
        let connection = try await Connection(invocation)
        let output = connection.output
        guard [.simple, .json].contains(output.form) || (output.form == .table && !invocation[follow]) else {
            throw output.refusal
        }
        // Scripts send requests to the addresses that they read.
        let withFailing = invocation[all] || StandardOutput.isTerminal
        let wanted = invocation[tags]
        guard invocation[follow] else {
            let registry = connection.etcd.registry(layout)
            let instances = try await registry.instances(
                from: sources(of: name, in: registry, layout, withFailing: withFailing), leftOut: leftOut)
            return show(
                instances.filter { Etcd.ServiceInstance.tags($0.tags, include: wanted) }, output.form,
                withOutput: withFailing)
        }
        try await connection.waitForMember()
        let (etcd, isJSON) = (connection.etcd.timingOut(after: nil), output.form == .json)
        try await withThrowingDiscardingTaskGroup { group in
            for source in try await sources(of: name, in: etcd.registry(layout), layout, withFailing: withFailing) {
                group.addTask { try await follow(source, in: etcd, tags: wanted, isJSON: isJSON) }
            }
        }
    }

    private static func sources(
        of name: String?, in registry: Etcd.ServiceRegistry, _ layout: Etcd.RegistryLayout, withFailing: Bool
    ) async throws -> [InstanceSource] {
        let sources = try await registry.sources(of: name, withFailing: withFailing)
        if withFailing, !sources.contains(where: \.layout.isOfUnhealthy) {
            complain("left out failing instances: no permission to read \(Words.shown(layout.unhealthy.root))")
        }
        return sources
    }

    private static func leftOut(_ pair: Etcd.KeyValue) {
        complain("left out \(Words.shown(RawText.decode(pair.key.array))): the value is no instance in this layout")
    }

    /// Lists again whenever the last connection was lost: the cluster may have been restored meanwhile, which a watch does not notice
    /// once the revision has caught up. Behind a proxy the connection lasts, and only the probe shows a restore.
    private static func follow(_ source: InstanceSource, in etcd: Etcd, tags: [String], isJSON: Bool) async throws {
        var known = InstanceChanges()
        while true {
            let (states, probe) = (etcd.connectionStates, RestoreProbe(reading: source.keys.start))
            known = try await withThrowingTaskGroup(of: InstanceChanges?.self) { [known] group in
                defer { group.cancelAll() }
                group.addTask {
                    var changes = known
                    do {
                        try await show(&changes, of: source, in: etcd, probe: probe, tags: tags, isJSON: isJSON)
                    } catch  where Task.isCancelled || Etcd.isWorthRetrying(error) {}
                    return changes
                }
                group.addTask {
                    var wasReady = false
                    // States may be skipped, so `ready` after `ready` is a loss, too.
                    for await state in states where exchange(&wasReady, with: state == .ready) { break }
                    return nil
                }
                group.addTask {
                    repeat {
                        if (try? await probe.findsRestore(in: etcd)) == true { break }
                    } while (try? await Task.sleep(for: pauseBetweenProbes)) != nil
                    return nil
                }
                while let ended = try await group.next() {
                    if let ended { return ended }
                    group.cancelAll()
                }
                return known
            }
            try await Task.sleep(for: pauseBeforeListing)
        }
    }

    private static func show(
        _ changes: inout InstanceChanges, of source: InstanceSource, in etcd: Etcd, probe: RestoreProbe,
        tags: [String], isJSON: Bool
    ) async throws {
        for try await step in etcd.mirror(source.keys) {
            probe.note(step)
            let found = changes.take(step) { pair in
                source.instances(in: pair, leftOut: leftOut).filter {
                    Etcd.ServiceInstance.tags($0.tags, include: tags)
                }
            }
            for (kind, instance) in found {
                // Scripts send requests to what is "added".
                let change = !source.layout.isOfUnhealthy ? kind.rawValue : kind == .removed ? "cleared" : "failing"
                if isJSON {
                    var json = JSONBuilder()
                    describe(instance, change: change, in: &json)
                    StandardOutput.write(json.bytes + [UInt8(ascii: "\n")])
                } else {
                    StandardOutput.write("\(change), \(line(instance))")
                }
            }
            StandardOutput.flush()
        }
    }

    private static func show(_ instances: [Etcd.ServiceInstance], _ form: OutputForm, withOutput: Bool) {
        guard form == .json else {
            let names = ["service", "id", "address", "health", "weight", "tags"] + (withOutput ? ["output"] : [])
            let table = Table(names, instances.map { Array(cells($0).prefix(names.count)) })
            return StandardOutput.write(form == .table ? table.drawn : instances.map(line).joined())
        }
        var json = JSONBuilder()
        json.beginList()
        for instance in instances { describe(instance, change: nil, in: &json) }
        json.endList()
        json.endLine()
        StandardOutput.write(json.bytes)
    }

    private static func cells(_ instance: Etcd.ServiceInstance) -> [String] {
        [instance.service, instance.id, instance.address].map(Words.shown) + [
            instance.isHealthy ? "healthy" : "unhealthy", text(instance.weight),
            instance.tags.map(Words.shown).joined(separator: " "),
            instance.checkOutput.isEmpty ? "" : Words.shown(instance.checkOutput),
        ]
    }

    private static func line(_ instance: Etcd.ServiceInstance) -> String {
        cells(instance).dropLast(instance.checkOutput.isEmpty ? 1 : 0).joined(separator: ", ") + "\n"
    }

    private static func text(_ number: Double) -> String { Int(exactly: number).map { "\($0)" } ?? "\(number)" }

    private static func describe(
        _ instance: Etcd.ServiceInstance, change: String?, in json: inout JSONBuilder
    ) {
        json.beginObject()
        let texts = [
            ("change", change), ("service", instance.service), ("id", instance.id),
            ("address", instance.address),
            ("version", instance.version), ("output", instance.checkOutput.isEmpty ? nil : instance.checkOutput),
        ]
        for case (let name, let text?) in texts {
            json.name(name)
            json.string(text)
        }
        for (name, literal) in [
            ("healthy", "\(instance.isHealthy)"), ("weight", text(instance.weight)), ("load", text(instance.load)),
        ] {
            json.name(name)
            json.literal(literal)
        }
        json.name("tags")
        json.beginList()
        for tag in instance.tags { json.string(tag) }
        json.endList()
        json.name("metadata")
        json.beginObject()
        for (name, value) in instance.metadata.sorted(by: { $0.key < $1.key }) {
            json.name(name)
            json.string(value)
        }
        json.endObject()
        json.endObject()
    }
}

/// Turns the steps of a mirror into changes of instances. A new listing, as after a compaction, shows only what differs.
struct InstanceChanges: Sendable {
    enum Kind: String {
        case added, changed, removed
    }

    private var known: [Etcd.Bytes: [Etcd.ServiceInstance]] = [:]
    private var unlisted: Set<Etcd.Bytes> = []

    mutating func take(
        _ step: Etcd.Mirror.Step, decode: (Etcd.KeyValue) -> [Etcd.ServiceInstance]
    ) -> [(Kind, Etcd.ServiceInstance)] {
        switch step {
        case .page(let pairs, let isFirst, let isLast, _):
            if isFirst { unlisted = Set(known.keys) }
            unlisted.subtract(pairs.map(\.key))
            let found = pairs.flatMap { replace($0.key, by: decode($0)) }
            return found + (isLast ? unlisted.sorted() : []).flatMap { replace($0, by: []) }
        case .changes(let batch):
            return batch.events.flatMap { replace($0.key, by: $0.kind == .deleted ? [] : decode($0.pair)) }
        }
    }

    private mutating func replace(_ key: Etcd.Bytes, by new: [Etcd.ServiceInstance]) -> [(Kind, Etcd.ServiceInstance)] {
        let old = known[key] ?? []
        known[key] = new.isEmpty ? nil : new
        let gone = old.filter { one in !new.contains { $0.id == one.id } }
        return gone.map { (.removed, $0) }
            + new.filter { !old.contains($0) }.map { one in (old.contains { $0.id == one.id } ? .changed : .added, one)
            }
    }
}
