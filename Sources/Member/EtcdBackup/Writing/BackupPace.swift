/// The intervals and sizes of a backup that no flag sets. Times are in milliseconds. The simulator draws smaller ones.
package struct BackupPace: Sendable {
    /// How long an entry waits for others to share its file. With the upload, this is what a disaster loses.
    package var interval: Int64 = 900
    /// How long a member that does not lead leaves an entry to the others. It looks at the store this often. With a look and
    /// an upload, this is what a disaster loses just after the writer has failed.
    package var takeover: Int64 = 1_400
    /// How long a member that can continue no line leaves it to better placed ones to begin the next.
    package var beginDelay: Int64 = 3_000
    /// How often a member looks for newer lines, and the writer for files to merge or expire. No log file is removed sooner
    /// after it was created.
    package var round: Int64 = 60_000
    /// The pause after a failure of the store, which has made several attempts by then.
    package var retry: Int64 = 500
    /// The entries that every member keeps, for an outage of the store or to become the writer. With the buffers of two uploads
    /// this stays below 64 MiB.
    package var journalBytes = 32 << 20
    /// The journal's unit, and the most that a reader holds, unless one entry is larger. With an array's header it fills one
    /// of the allocator's sizes, so that a full block is not copied to a smaller one.
    package var blockBytes = 64 << 10 - 64
    /// A log file is written early when it would have this much. One in flight at a time then moves 40 MB/s to a store that
    /// takes 100 ms.
    package var fileBytes = 4 << 20
    /// Files that are merged into one: seconds into minutes, and minutes into hours.
    package var mergedFiles = 60
    /// Fewer are merged if they have this many bytes in the store, so that a restore skips little.
    package var mergedBytes = 256 << 20
    /// A line with so many log files is not continued, so that listing it stays quick: half a day in a store that removes nothing.
    package var unmergedFiles = 50_000
    /// What a base's temporary copy leaves free on the member's disk: several segments of the WAL.
    package var reservedBytes = 256 << 20

    package init() {}
}
