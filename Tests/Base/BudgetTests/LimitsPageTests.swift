import EtcdBudget
import Foundation
import Testing

/// The manual's page of limits says what the code does. With `LIMITS_PAGE=write`, its table of rules is rewritten.
@Suite(.serialized) struct LimitsPageTests {
    private let path = #filePath.replacing(
        "Tests/Base/BudgetTests/LimitsPageTests.swift", with: "docs/reference/limits.md")

    @Test func theTableHasEveryRule() throws {
        let page = try String(contentsOfFile: path, encoding: .utf8)
        let start = try #require(page.firstRange(of: "| Rule | When | Then |\n| --- | --- | --- |\n")).upperBound
        let end = try #require(page[start...].firstRange(of: "\n\n")).lowerBound
        let rows = LoadRule.allCases.map { "| `\($0.rawValue)` | \($0.situation) | \($0.consequence) |" }
        let table = rows.joined(separator: "\n")
        if ProcessInfo.processInfo.environment["LIMITS_PAGE"] == "write" {
            try page.replacingCharacters(in: start..<end, with: table).write(
                toFile: path, atomically: true, encoding: .utf8)
        } else {
            #expect(page[start..<end] == table, "run `LIMITS_PAGE=write Scripts/debug test --filter LimitsPageTests`")
        }
    }

    @Test(arguments: MemoryBudget.Part.allCases) func eachPartHasItsShare(part: MemoryBudget.Part) throws {
        let row = "| `\(part.rawValue)` | \(MemoryBudget(bytes: 16)[part])/16 |"
        let hasRow = try String(contentsOfFile: path, encoding: .utf8).contains(row)
        #expect(hasRow, "the page lacks \(row)")
    }
}
