import EtcdGoText
import EtcdStoreV2
import FoundationEssentials

/// The JSON that etcd's members exchange and store, byte for byte as Go's encoder writes it.
package enum MemberJSON {
    /// A member as it is written in configuration changes, in the `members` bucket and in the list of members.
    package static func encode(_ member: Member) -> [UInt8] {
        var writer = JSONBuilder()
        writer.object { write(member, into: &$0) }
        return writer.bytes
    }

    /// A list of members.
    package static func encode(_ members: [Member]) -> [UInt8] {
        var writer = JSONBuilder()
        writer.list(members) { writer, member in writer.object { write(member, into: &$0) } }
        return writer.bytes
    }

    /// The attributes that a member publishes itself.
    package static func encode(_ attributes: PublishedAttributes) -> [UInt8] {
        var writer = JSONBuilder()
        writer.object { writer in
            write(name: attributes.name ?? "", clientURLs: attributes.clientURLs ?? [], into: &writer)
        }
        return writer.bytes
    }

    /// The attributes of a member that Raft's configuration carries.
    static func encode(_ attributes: RaftAttributes) -> [UInt8] {
        var writer = JSONBuilder()
        writer.object { writer in
            write(peerURLs: attributes.peerURLs, isLearner: attributes.isLearner ?? false, into: &writer)
        }
        return writer.bytes
    }

    /// The context of the change that makes the learner `id` a voter.
    package static func promotion(of id: UInt64) -> [UInt8] {
        var writer = JSONBuilder()
        writer.object { writer in
            write(Member(id: id, peerURLs: []), into: &writer)
            writer.field("isPromote") { $0.literal("true") }
        }
        return writer.bytes
    }

    private static func write(_ member: Member, into writer: inout JSONBuilder) {
        writer.field("id") { $0.literal("\(member.id)") }
        write(peerURLs: member.peerURLs, isLearner: member.isLearner, into: &writer)
        write(name: member.name, clientURLs: member.clientURLs, into: &writer)
    }

    private static func write(peerURLs: [String], isLearner: Bool, into writer: inout JSONBuilder) {
        writer.field("peerURLs") { writer in
            // Go writes a list that was never set as null.
            if peerURLs.isEmpty { writer.literal("null") } else { writer.list(peerURLs) { $0.string($1) } }
        }
        if isLearner { writer.field("isLearner") { $0.literal("true") } }
    }

    private static func write(name: String, clientURLs: [String], into writer: inout JSONBuilder) {
        if !name.isEmpty { writer.field("name") { $0.string(name) } }
        if !clientURLs.isEmpty { writer.field("clientURLs") { $0.list(clientURLs) { $0.string($1) } } }
    }

    /// The published attributes in `bytes`, or nil when they are something else.
    package static func attributes(_ bytes: [UInt8]) -> PublishedAttributes? {
        try? JSONDecoder().decode(PublishedAttributes.self, from: Data(bytes))
    }

    /// The member in `bytes`, or nil when they are something else.
    package static func member(_ bytes: [UInt8]) -> Member? {
        try? JSONDecoder().decode(Member.self, from: Data(bytes))
    }

    /// The list of members in `bytes`, or nil when they are something else.
    package static func members(_ bytes: [UInt8]) -> [Member]? {
        try? JSONDecoder().decode([Member].self, from: Data(bytes))
    }
}

extension JSONBuilder {
    fileprivate mutating func object(_ body: (inout JSONBuilder) -> Void) {
        beginObject()
        body(&self)
        endObject()
    }

    fileprivate mutating func field(_ name: String, _ value: (inout JSONBuilder) -> Void) {
        self.name(name)
        value(&self)
    }

    fileprivate mutating func list<Element>(
        _ elements: [Element], _ body: (inout JSONBuilder, Element) -> Void
    ) {
        beginList()
        for element in elements { body(&self, element) }
        endList()
    }
}
