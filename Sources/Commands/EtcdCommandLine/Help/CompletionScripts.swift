/// Shell completion scripts. All of them query the tool itself, so they are never out of date.
package enum CompletionScripts {
    /// The name of the hidden command that the scripts call with the words typed so far.
    package static let command = "__complete"

    package static let shells = ["bash", "zsh", "fish"]

    /// The script for `shell`; nil if there is none.
    package static func script(for shell: String, tool: String) -> String? {
        switch shell {
        case "bash": bash(tool)
        case "zsh": zsh(tool)
        case "fish": fish(tool)
        default: nil
        }
    }

    private static func bash(_ tool: String) -> String {
        """
        # bash completion for \(tool)
        _\(tool)_complete() {
            local line word=${COMP_WORDS[COMP_CWORD]}
            COMPREPLY=()
            # A colon or an equals sign ends a word for bash, but not for \(tool).
            local before=${COMP_LINE:0:COMP_POINT}
            word=${before##*[[:space:]]}
            while IFS=$'\\t' read -r line _; do
                [[ $line == "$word"* ]] && COMPREPLY+=("$(printf %q "$line")")
            done < <("${COMP_WORDS[0]}" \(command) "${COMP_WORDS[@]:1:COMP_CWORD-1}" "$word" 2>/dev/null)
            local cut=${word%"${word##*[=:]}"}
            COMPREPLY=("${COMPREPLY[@]#"$cut"}")
            if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == *[=/] ]]; then compopt -o nospace; fi
        }
        complete -o default -F _\(tool)_complete \(tool)

        """
    }

    private static func zsh(_ tool: String) -> String {
        """
        #compdef \(tool)
        # zsh completion for \(tool)
        _\(tool)() {
            local line
            local -a found
            while IFS= read -r line; do
                found+=("${${line%%$'\\t'*}//:/\\\\:}:${line#*$'\\t'}")
            done < <("${words[1]}" \(command) "${(@)words[2,CURRENT-1]}" "${words[CURRENT]}" 2>/dev/null)
            if (( ${#found} )); then _describe '\(tool)' found; else _files; fi
        }
        if [[ ${funcstack[1]} == _\(tool) ]]; then _\(tool) "$@"; else compdef _\(tool) \(tool); fi

        """
    }

    private static func fish(_ tool: String) -> String {
        """
        # fish completion for \(tool)
        function __\(tool)_complete
            set -l words (commandline -opc) (commandline -ct)
            $words[1] \(command) $words[2..-1] 2>/dev/null
        end
        complete -c \(tool) -e
        complete -c \(tool) -a '(__\(tool)_complete)'

        """
    }
}

/// Completion of a partial command line.
package enum Completion {
    /// A completion and its description.
    package struct Candidate: Equatable, Sendable {
        package var word: String
        package var meaning: String

        package init(_ word: String, _ meaning: String = "") {
            self.word = word
            self.meaning = meaning
        }
    }

    /// The completions for the last of `words`, and, if that word is an argument, the command it belongs to.
    package static func candidates(_ words: [String], for tool: Command) -> (words: [Candidate], argumentOf: [Command]?)
    {
        guard let last = words.last else { return ([], nil) }
        var path = [tool]
        var flagWithoutValue: AnyFlag?
        var hasArgument = false
        for word in words.dropLast() {
            if flagWithoutValue != nil {
                flagWithoutValue = nil
            } else if word.hasPrefix("-") {
                let flag = flag(word, path)
                flagWithoutValue = flag.map { $0.isSwitch || word.contains("=") } ?? true ? nil : flag
            } else if let command = path[path.count - 1].command(word), !hasArgument {
                path.append(command)
            } else {
                hasArgument = true
            }
        }
        if let flag = flagWithoutValue {
            return (flag.choices.filter { $0.hasPrefix(last) }.map { Candidate($0) }, nil)
        }
        if last.hasPrefix("-") { return (flags(beginning: last, path), nil) }
        let commands = path[path.count - 1].commands.filter { $0.name.hasPrefix(last) }
        if !path[path.count - 1].commands.isEmpty, !hasArgument {
            return (commands.map { Candidate($0.name, $0.summary) }, nil)
        }
        return ([], path)
    }

    private static func flag(_ word: String, _ path: [Command]) -> AnyFlag? {
        let name = word.split(separator: "=", maxSplits: 1).first.map(String.init) ?? word
        return FlagReader(path: path).flags.first { flag in
            name == "--\(flag.name)" || flag.letter.map { name == "-\($0)" } ?? false
        }
    }

    private static func flags(beginning word: String, _ path: [Command]) -> [Candidate] {
        if let equals = word.firstIndex(of: "="), let flag = flag(word, path) {
            let value = word[word.index(after: equals)...]
            return flag.choices.filter { $0.hasPrefix(value) }.map { Candidate("\(word[...equals])\($0)") }
        }
        return FlagReader(path: path).flags.filter { "--\($0.name)".hasPrefix(word) }
            .map { Candidate("--\($0.name)", $0.help) }.sorted { $0.word < $1.word }
    }
}
