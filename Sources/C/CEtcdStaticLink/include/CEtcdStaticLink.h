#pragma once

/// Asks Linux to map the executable's code in huge pages, since a request runs through hundreds of small ones. It does not wait for that,
/// and nothing changes if the kernel or file system cannot do it.
void etcd_map_code_in_huge_pages(void);

// For the rest, linking this in is enough.
