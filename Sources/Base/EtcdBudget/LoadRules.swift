/// The rules that a member follows. Only tests switch one off, to show what it prevents.
package struct LoadRules: Equatable, Sendable {
    private let switchedOff: Set<LoadRule>

    package init(without switchedOff: Set<LoadRule> = []) { self.switchedOff = switchedOff }

    package func has(_ rule: LoadRule) -> Bool { switchedOff.isEmpty || !switchedOff.contains(rule) }
}
