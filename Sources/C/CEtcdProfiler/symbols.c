#define _GNU_SOURCE
#include "CEtcdProfiler.h"

#if defined(__linux__)
#include <fcntl.h>
#include <link.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

// `dladdr` knows only exported names, and none in a static executable. So the symbol tables are read from the files.

struct search {
    const uintptr_t *addresses;
    size_t count;
    void (*found)(void *, size_t, const char *, bool);
    void *context;
};

/// Reports `name` for the addresses within `size` bytes from `start`, and returns whether there are any.
static bool report(const struct search *search, uintptr_t start, size_t size, const char *name, bool is_file) {
    size_t low = 0, high = search->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (search->addresses[middle] < start) low = middle + 1;
        else high = middle;
    }
    size_t index = low;
    for (; index < search->count && search->addresses[index] - start < size; index++) {
        search->found(search->context, index, name, is_file);
    }
    return index > low;
}

static bool fits(size_t offset, size_t length, size_t size) { return offset <= size && length <= size - offset; }

static void read_symbols(const struct search *search, const char *file, size_t size, uintptr_t bias) {
    const ElfW(Ehdr) *header = (const void *)file;
    if (size < sizeof *header || memcmp(file, ELFMAG, SELFMAG) != 0) return;
    if (!fits(header->e_shoff, header->e_shnum * sizeof(ElfW(Shdr)), size)) return;
    const ElfW(Shdr) *sections = (const void *)(file + header->e_shoff);
    for (const ElfW(Shdr) *table = sections; table < sections + header->e_shnum; table++) {
        if ((table->sh_type != SHT_SYMTAB && table->sh_type != SHT_DYNSYM) || table->sh_link >= header->e_shnum) continue;
        const ElfW(Shdr) *names = &sections[table->sh_link];
        if (!fits(table->sh_offset, table->sh_size, size) || !fits(names->sh_offset, names->sh_size, size)) continue;
        if (names->sh_size == 0 || file[names->sh_offset + names->sh_size - 1] != 0) continue;
        const ElfW(Sym) *symbol = (const void *)(file + table->sh_offset);
        for (size_t left = table->sh_size / sizeof *symbol; left > 0; left--, symbol++) {
            if (ELF64_ST_TYPE(symbol->st_info) != STT_FUNC || symbol->st_name >= names->sh_size) continue;
            report(search, bias + symbol->st_value, symbol->st_size, file + names->sh_offset + symbol->st_name, false);
        }
    }
}

static int visit(struct dl_phdr_info *object, size_t object_size, void *argument) {
    (void)object_size;
    const struct search *search = argument;
    // This path leads to the running executable even after an upgrade has replaced it.
    const char *path = object->dlpi_name[0] ? object->dlpi_name : "/proc/self/exe";
    bool is_wanted = false;
    for (const ElfW(Phdr) *part = object->dlpi_phdr; part < object->dlpi_phdr + object->dlpi_phnum; part++) {
        if (part->p_type != PT_LOAD || !(part->p_flags & PF_X)) continue;
        is_wanted |= report(search, object->dlpi_addr + part->p_vaddr, part->p_memsz, path, true);
    }
    // The kernel's vDSO has a name but no file.
    int descriptor = is_wanted && strchr(path, '/') ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (descriptor < 0) return 0;
    struct stat status;
    void *file = fstat(descriptor, &status) == 0 ? mmap(NULL, status.st_size, PROT_READ, MAP_PRIVATE, descriptor, 0) : MAP_FAILED;
    close(descriptor);
    if (file == MAP_FAILED) return 0;
    read_symbols(search, file, status.st_size, object->dlpi_addr);
    munmap(file, status.st_size);
    return 0;
}

void etcd_name_addresses(const uintptr_t *addresses, size_t count, void (*found)(void *, size_t, const char *, bool), void *context) {
    struct search search = {addresses, count, found, context};
    dl_iterate_phdr(visit, &search);
}

// The Swift runtime has it.
char *swift_demangle(const char *symbol, size_t length, char *buffer, size_t *buffer_size, uint32_t flags);

char *etcd_demangle(const char *symbol) { return swift_demangle(symbol, strlen(symbol), NULL, NULL, 0); }
#endif
