import EtcdGoText

/// What a server of the v2 API answered about keys, as a client reads it.
package struct KeysReply: Equatable, Sendable {
    /// A node in a response.
    package struct Node: Equatable, Sendable {
        package var key = ""
        package var value = ""
        package var isDirectory = false
        package var createdIndex: UInt64 = 0
        package var modifiedIndex: UInt64 = 0

        /// The last name of the key.
        package var name: String { String(key.split(separator: "/").last ?? "") }

        /// A node without attributes.
        package init() {}
    }

    package var action = ""
    package var node = Node()
    /// What is in the node, one level deep.
    package var children: [Node] = []
    /// etcd's number of the error; 0 for none.
    package var errorCode = 0
    package var message = ""
    package var cause = ""

    /// An empty answer.
    package init() {}

    /// The response in `body`; nil when it is not the JSON that such servers write.
    package init?(decoding body: [UInt8]) {
        var reader = ReplyReader(body)
        guard (try? reader.read()) != nil, reader.reply.errorCode != 0 || !reader.reply.action.isEmpty else {
            return nil
        }
        self = reader.reply
    }
}

private struct ReplyReader {
    private var scanner: JSONTokens
    var reply = KeysReply()

    init(_ body: [UInt8]) {
        scanner = JSONTokens(body)
    }

    mutating func read() throws(JSONTokens.Malformed) {
        try object { reader, name throws(JSONTokens.Malformed) in
            switch name {
            case "action": reader.reply.action = try reader.text()
            case "node": reader.reply.node = try reader.node(depth: 0)
            case "errorCode": reader.reply.errorCode = Int(clamping: try reader.scanner.number())
            case "message": reader.reply.message = try reader.text()
            case "cause": reader.reply.cause = try reader.text()
            default: try reader.scanner.skip()
            }
        }
    }

    private mutating func object(
        _ field: (inout ReplyReader, String) throws(JSONTokens.Malformed) -> Void
    ) throws(JSONTokens.Malformed) {
        try scanner.expect("{")
        var isFirst = true
        while let name = try scanner.nextName(isFirst: isFirst) {
            isFirst = false
            try field(&self, String(decoding: name, as: UTF8.self))
        }
    }

    private mutating func text() throws(JSONTokens.Malformed) -> String {
        if try scanner.takeNull() { return "" }
        return String(decoding: try scanner.string(), as: UTF8.self)
    }

    private mutating func node(depth: Int) throws(JSONTokens.Malformed) -> KeysReply.Node {
        var node = KeysReply.Node()
        if try scanner.takeNull() { return node }
        try object { reader, name throws(JSONTokens.Malformed) in
            switch name {
            case "key": node.key = try reader.text()
            case "value": node.value = try reader.text()
            case "dir": node.isDirectory = try reader.scanner.boolean()
            case "createdIndex": node.createdIndex = try reader.scanner.number()
            case "modifiedIndex": node.modifiedIndex = try reader.scanner.number()
            case "nodes" where depth == 0:
                if try reader.scanner.takeNull() { return }
                try reader.scanner.expect("[")
                while try reader.scanner.hasElement(isFirst: reader.reply.children.isEmpty) {
                    reader.reply.children.append(try reader.node(depth: 1))
                }
            default: try reader.scanner.skip()
            }
        }
        return node
    }
}
