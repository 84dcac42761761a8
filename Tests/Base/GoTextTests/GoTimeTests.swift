import Testing

@testable import EtcdGoText

@Suite struct GoTimeTests {
    @Test func timesAreWrittenAsGoWritesThem() {
        for (nanoseconds, text) in [
            (0, "1970-01-01T00:00:00Z"), (1_795_256_634_974_269_290, "2026-11-21T10:23:54.97426929Z"),
            (-1, "1969-12-31T23:59:59.999999999Z"), (951_782_400_000_000_000, "2000-02-29T00:00:00Z"),
            (Int64.max, "2262-04-11T23:47:16.854775807Z"), (Int64.min, "1677-09-21T00:12:43.145224192Z"),
        ] as [(Int64, String)] {
            #expect(GoTime.text(nanoseconds) == text)
            if nanoseconds != .min { #expect(GoTime.nanoseconds(Array(text.utf8)) == nanoseconds) }
        }
        #expect(
            GoTime.nanoseconds(Array("2026-11-21T10:23:54+01:00".utf8))
                == GoTime.nanoseconds(Array("2026-11-21T09:23:54Z".utf8)))
        for text in [
            "", "2026", "2026-13-01T00:00:00Z", "2026-01-01 00:00:00Z", "2026-01-01T00:00:00", "2026-01-01T00:00:00Zx",
            "9999-01-01T00:00:00Z",
        ] {
            #expect(GoTime.nanoseconds(Array(text.utf8)) == nil)
        }
        for (nanoseconds, text) in [
            (0, "0s"), (15, "15ns"), (1_500, "1.5µs"), (2_000_000, "2ms"), (1_565_383_313, "1.565383313s"),
            (60_000_000_000, "1m0s"),
            (3_661_000_000_001, "1h1m1.000000001s"),
        ] as [(Int64, String)] {
            #expect(GoDuration.text(nanoseconds: nanoseconds) == text)
        }
    }

    @Test(arguments: [
        (0, "0s"), (1, "1ns"), (1_500, "1.5µs"), (3_157_068, "3.157068ms"), (2_000_000_000, "2s"),
        (90_500_000_000, "1m30.5s"), (3_600_000_000_000, "1h0m0s"), (-1_000_000, "-1ms"),
    ])
    func durations(nanoseconds: Int, expected: String) {
        #expect(GoDuration.text(.nanoseconds(Int64(nanoseconds))) == expected)
    }
}
