import Testing

@testable import EtcdCommandLine

private let limit = Flag("limit", nil, 0, "the most results")
private let form = Flag("write-out", "w", "simple", "form")
private let all = Flag("all", "a", false, "everything")
private let names = Flag("names", nil, ["x"], "some names")
private let pause = Flag("pause", nil, Duration.seconds(2), "how long")

private let tool = Command(
    "tool", "Does things.",
    commands: [
        Command("get", "<key>", "Gets", flags: [limit.definition, all.definition]) { _ in },
        Command("getter", "", "Gets, too") { _ in },
        Command(
            "member", "Members",
            commands: [Command("list", "", "Lists") { _ in }, Command("leave", "", "Leaves") { _ in }]),
        Command("more", "", "An addition") { _ in }.with { $0.isAddition = true },
        Command("exact", "<one>", "Takes one") { _ in }.with { $0.argumentCount = 1 },
        Command("careful", "", "Needs a flag", flags: [limit.definition.required]) { _ in },
    ]
).with { $0.sharedFlags = [form.definition, names.definition, pause.definition] }

/// What a line means: the command with its arguments and given flags, or why it means nothing.
private func meaning(_ line: String) -> String {
    do throws(UsageFailure) {
        switch try tool.parse(line.split(separator: " ").map(String.init)) {
        case .help(let path): return "help: \(path.map(\.name).joined(separator: " "))"
        case .run(let invocation):
            let flags = invocation.given.sorted { $0.key < $1.key }.map { " \($0)=\($1.joined(separator: ","))" }
            return "\(invocation.command.name) [\(invocation.arguments.joined(separator: " "))]\(flags.joined())"
        }
    } catch {
        return "refused: \(error.description)"
    }
}

@Suite struct ParsingTests {
    /// Flags and commands may stand in any order, as scripts for Go's tools have them.
    @Test(arguments: [
        ("get a", "get [a]"),
        ("get a --limit 3 b", "get [a b] limit=3"),
        ("get --limit=3 -a a", "get [a] all=true limit=3"),
        ("-w json get a", "get [a] write-out=json"),
        ("get a -wjson", "get [a] write-out=json"),
        ("get a -w=json", "get [a] write-out=json"),
        ("get -aw json k", "get [k] all=true write-out=json"),
        ("get --all=false a", "get [a] all=false"),
        ("get -- --limit -a", "get [--limit -a]"),
        ("get - a", "get [- a]"),
        ("--names a,b get k --names c", "get [k] names=a,b,c"),
        ("member list", "list []"),
        ("mem li", "list []"),
        ("m list", "list []"),
        ("mo", "more []"),
        ("exact a", "exact [a]"),
    ])
    func commands(line: String, expected: String) { #expect(meaning(line) == expected) }

    @Test(arguments: [
        ("", "tool"), ("--help", "tool"), ("get -h", "tool get"), ("get a --help", "tool get"),
        ("member", "tool member"),
        ("member nonsense", "tool member"),
    ])
    func help(line: String, expected: String) { #expect(meaning(line) == "help: \(expected)") }

    /// The texts are those of `cobra` and `pflag`.
    @Test(arguments: [
        ("get --nonsense", "unknown flag: --nonsense"),
        ("get -x", "unknown shorthand flag: 'x' in -x"),
        ("get --limit", "flag needs an argument: --limit"),
        ("get -w", "flag needs an argument: 'w' in -w"),
        (
            "get --limit=x",
            "invalid argument \"x\" for \"--limit\" flag: strconv.ParseInt: parsing \"x\": invalid syntax"
        ),
        (
            "get --limit=99999999999999999999",
            "invalid argument \"99999999999999999999\" for \"--limit\" flag: strconv.ParseInt: parsing "
                + "\"99999999999999999999\": value out of range"
        ),
        (
            "get --all=x",
            "invalid argument \"x\" for \"-a, --all\" flag: strconv.ParseBool: parsing \"x\": invalid syntax"
        ),
        ("get --pause=x", "invalid argument \"x\" for \"--pause\" flag: time: invalid duration \"x\""),
        ("get --=x", "bad flag syntax: --=x"),
        ("nonsense", "unknown command \"nonsense\" for \"tool\""),
        ("mmber", "unknown command \"mmber\" for \"tool\"\n\nDid you mean this?\n\tmember\n"),
        ("exact", "accepts 1 arg(s), received 0"),
        ("careful", "required flag(s) \"limit\" not set"),
    ])
    func refusals(line: String, expected: String) { #expect(meaning(line) == "refused: \(expected)") }

    @Test func valuesHaveTheTypeOfTheirFlag() throws {
        guard case .run(let invocation) = try tool.parse(["get", "a", "--limit=0x10", "--pause=1m30s", "--names="])
        else {
            Issue.record("no command")
            return
        }
        #expect(invocation[limit] == 16)
        #expect(invocation[pause] == .seconds(90))
        #expect(invocation[names] == [])
        #expect(invocation[form] == "simple")
        #expect(invocation.isTyped(limit) && !invocation.isTyped(form))
    }
}

@Suite struct HelpTests {
    @Test func aCommandSaysHowItIsCalled() {
        #expect(
            HelpText.of([tool, tool.commands[0]]) == """
                Gets

                Usage:
                  tool get <key> [flags]

                Flags:
                  -a, --all         everything
                  -h, --help        help for get
                      --limit int   the most results

                Global Flags:
                      --names strings      some names (default [x])
                      --pause duration     how long (default 2s)
                  -w, --write-out string   form (default "simple")

                """)
    }

    /// What a shell offers, and of which command the word would be an argument.
    @Test(arguments: [
        (["ge"], "get,getter"), (["member", ""], "leave,list"), (["get", "--li"], "--limit"),
        (["get", "-w", "js"], ""),
        (["get", "a"], "argument of get"), (["--pause", "1s", "me"], "member"),
        (["get", "k", "--all", "x"], "argument of get"),
    ])
    func completion(words: [String], expected: String) {
        let (found, path) = Completion.candidates(words, for: tool)
        let text =
            path.map { "argument of \($0[$0.count - 1].name)" } ?? found.map(\.word).sorted().joined(separator: ",")
        #expect(text == expected)
    }
}
