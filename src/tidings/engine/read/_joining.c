/* Joins the index entries of small adjacent batches: see joining.py.
 *
 * A pure function from MessagePack to MessagePack. It never reads outside the bytes that it was
 * given, and returns None for anything unusual, which the decoder then reads or refuses.
 */

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define VERSION 2 /* must match joining.py */
#define BATCH_BYTES_MAX 65536 /* larger batches are not joined */
#define SHIFT_BYTES_MAX 4096
#define SECTION_BYTES_MAX (64 << 20) /* keeps sizes within 32 bits */
#define CRC32C_POLYNOMIAL 0x82F63B78u

enum { FIXARRAY = 0x90, FIXSTR = 0xA0, STR8 = 0xD9, ARRAY16 = 0xDC, ARRAY32 = 0xDD, INT64 = 0xD3 };
enum { ENTRY_FIELDS = 7, IN_ENTRY_TAG = 0, IN_ENTRY_FIELDS = 6, IN_BLOB_TAG = 1, IN_BLOB_FIELDS = 5 };

/* A joined entry has nine numbers of 9 bytes. They take at least 18 bytes in its parts. */
#define GROWTH_BYTES_PER_ENTRY 32

/* Checksums ----------------------------------------------------------------------------------- */

/* For each size, the polynomial x^(8 size), which moves a checksum past that many bytes. */
static uint32_t shifts[SHIFT_BYTES_MAX + 1];

static inline uint32_t times_x(uint32_t polynomial)
{
    return polynomial >> 1 ^ (CRC32C_POLYNOMIAL & -(polynomial & 1));
}

/* Return the CRC-32C of two byte strings in a row, from their checksums and the second's size. */
static uint32_t combine(uint32_t first, uint32_t second, int64_t second_bytes)
{
    for (; second_bytes > SHIFT_BYTES_MAX; second_bytes -= SHIFT_BYTES_MAX)
        first = combine(first, 0, SHIFT_BYTES_MAX);
    for (uint32_t shift = shifts[second_bytes]; shift; shift <<= 1) {
        second ^= first & -(shift >> 31);
        first = times_x(first);
    }
    return second;
}

/* Reading ------------------------------------------------------------------------------------- */

typedef struct {
    const uint8_t *at, *end;
} Cursor;

/* `IndexEntry` and its `InBlob`. The name is encoded. */
typedef struct {
    int64_t base_offset, last_offset, appended_ms, max_timestamp_ms, highest_ms, end_bytes;
    int64_t position, size_bytes, checksum;
    Cursor name, encoded;
    bool is_joinable, is_joined;
} Entry;

static inline bool read_unsigned(Cursor *cursor, int size, uint64_t *value)
{
    if (cursor->end - cursor->at < size)
        return false;
    for (*value = 0; size > 0; size--)
        *value = *value << 8 | *cursor->at++;
    return true;
}

static inline bool read_integer(Cursor *cursor, int64_t *value)
{
    uint64_t type, bits;
    if (!read_unsigned(cursor, 1, &type))
        return false;
    *value = (int8_t)type;
    if (type < 0x80 || type >= 0xE0)
        return true;
    /* 0xCC to 0xCF are unsigned, and 0xD0 to 0xD3 signed, with 1, 2, 4 and 8 bytes. */
    int size = 1 << (type & 3);
    if (type < 0xCC || type > INT64 || !read_unsigned(cursor, size, &bits))
        return false;
    uint64_t sign = type >= 0xD0 ? (uint64_t)1 << (8 * size - 1) : 0;
    *value = (int64_t)((bits ^ sign) - sign);
    return sign || *value >= 0;
}

static inline bool read_array(Cursor *cursor, uint64_t *count)
{
    uint64_t type;
    if (!read_unsigned(cursor, 1, &type))
        return false;
    *count = type & 0x0F;
    if (type == ARRAY16 || type == ARRAY32)
        return read_unsigned(cursor, type == ARRAY16 ? 2 : 4, count);
    return (type & 0xF0) == FIXARRAY;
}

static inline bool read_string(Cursor *cursor, Cursor *encoded)
{
    uint64_t type, size;
    encoded->at = cursor->at;
    if (!read_unsigned(cursor, 1, &type))
        return false;
    size = type & 0x1F;
    if (type == STR8 ? !read_unsigned(cursor, 1, &size) : (type & 0xE0) != FIXSTR)
        return false;
    if ((uint64_t)(cursor->end - cursor->at) < size)
        return false;
    encoded->end = cursor->at += size;
    return true;
}

static bool read_location(Cursor *cursor, Entry *entry)
{
    uint64_t count;
    int64_t tag, ignored;
    entry->is_joinable = false;
    if (!read_array(cursor, &count) || !read_integer(cursor, &tag))
        return false;
    if (tag == IN_ENTRY_TAG && count == IN_ENTRY_FIELDS) {
        while (--count)
            if (!read_integer(cursor, &ignored))
                return false;
        return true;
    }
    if (tag != IN_BLOB_TAG || count != IN_BLOB_FIELDS || !read_string(cursor, &entry->name)
        || !read_integer(cursor, &entry->position) || !read_integer(cursor, &entry->size_bytes)
        || !read_integer(cursor, &entry->checksum))
        return false;
    entry->is_joinable = entry->position >= 0 && entry->size_bytes > 0
        && entry->size_bytes <= BATCH_BYTES_MAX && entry->checksum >= 0
        && entry->checksum <= UINT32_MAX;
    return true;
}

static bool read_entry(Cursor *cursor, Entry *entry)
{
    uint64_t count;
    entry->encoded.at = cursor->at;
    entry->is_joined = false;
    bool is_read = read_array(cursor, &count) && count == ENTRY_FIELDS
        && read_integer(cursor, &entry->base_offset) && read_integer(cursor, &entry->last_offset)
        && read_integer(cursor, &entry->appended_ms) && read_location(cursor, entry)
        && read_integer(cursor, &entry->max_timestamp_ms)
        && read_integer(cursor, &entry->highest_ms) && read_integer(cursor, &entry->end_bytes);
    entry->encoded.end = cursor->at;
    return is_read;
}

/* Joining ------------------------------------------------------------------------------------- */

/* Extend `run` by the next batch, if that follows it both in the partition and in the blob. */
static bool extend(Entry *run, const Entry *next, int64_t size_max)
{
    Py_ssize_t name_bytes = run->name.end - run->name.at;
    if (!run->is_joinable || !next->is_joinable || run->size_bytes + next->size_bytes > size_max
        || next->base_offset <= 0 || next->base_offset - 1 != run->last_offset
        || next->position - run->size_bytes != run->position
        || next->name.end - next->name.at != name_bytes
        || memcmp(next->name.at, run->name.at, name_bytes) != 0)
        return false;
    run->is_joined = true;
    run->last_offset = next->last_offset;
    run->appended_ms = next->appended_ms;
    run->size_bytes += next->size_bytes;
    run->checksum = combine(run->checksum, next->checksum, next->size_bytes);
    if (next->max_timestamp_ms > run->max_timestamp_ms)
        run->max_timestamp_ms = next->max_timestamp_ms;
    run->highest_ms = next->highest_ms;
    run->end_bytes = next->end_bytes;
    return true;
}

/* Writing. Each function returns the position after its output. -------------------------------- */

static uint8_t *write_number(uint8_t *out, int type, int size, uint64_t value)
{
    *out++ = (uint8_t)type;
    while (size--)
        *out++ = (uint8_t)(value >> 8 * size);
    return out;
}

static uint8_t *write_integers(uint8_t *out, int64_t first, int64_t second, int64_t third)
{
    out = write_number(out, INT64, 8, first);
    out = write_number(out, INT64, 8, second);
    return write_number(out, INT64, 8, third);
}

static uint8_t *copy(uint8_t *out, Cursor bytes)
{
    memcpy(out, bytes.at, bytes.end - bytes.at);
    return out + (bytes.end - bytes.at);
}

static uint8_t *write_entry(uint8_t *out, const Entry *entry)
{
    if (!entry->is_joined)
        return copy(out, entry->encoded);
    *out++ = FIXARRAY | ENTRY_FIELDS;
    out = write_integers(out, entry->base_offset, entry->last_offset, entry->appended_ms);
    *out++ = FIXARRAY | IN_BLOB_FIELDS;
    *out++ = IN_BLOB_TAG;
    out = copy(out, entry->name);
    out = write_integers(out, entry->position, entry->size_bytes, entry->checksum);
    return write_integers(out, entry->max_timestamp_ms, entry->highest_ms, entry->end_bytes);
}

/* Write an array of the `count` entries at the cursor, joined; NULL if one cannot be read. */
static uint8_t *write_joined(uint8_t *out, Cursor *cursor, uint64_t count, int64_t size_max)
{
    Entry run = {0}, next = {0};
    uint8_t *header = out;
    uint64_t written = 1;
    out = write_number(out, ARRAY32, 4, 0);
    if (!read_entry(cursor, &run))
        return NULL;
    while (--count) {
        if (!read_entry(cursor, &next))
            return NULL;
        if (!extend(&run, &next, size_max)) {
            out = write_entry(out, &run);
            run = next;
            written++;
        }
    }
    write_number(header, ARRAY32, 4, written);
    return write_entry(out, &run);
}

static PyObject *join_section(PyObject *module, PyObject *args)
{
    Py_buffer data;
    int size_max;
    uint64_t field_count, count;
    (void)module;
    if (!PyArg_ParseTuple(args, "y*i", &data, &size_max))
        return NULL;
    Cursor cursor = {data.buf, (const uint8_t *)data.buf + data.len}, header = cursor;
    bool is_read = read_array(&cursor, &field_count) && field_count > 0;
    header.end = cursor.at;
    is_read = is_read && read_array(&cursor, &count) && count > 0 && count < (uint64_t)data.len;
    is_read = is_read && data.len <= SECTION_BYTES_MAX;
    uint8_t *start = is_read ? PyMem_Malloc(data.len + GROWTH_BYTES_PER_ENTRY * (count + 1)) : NULL;
    uint8_t *out = start == NULL ? NULL : write_joined(copy(start, header), &cursor, count, size_max);
    /* The other fields of the section follow its entries. */
    PyObject *joined = out == NULL
        ? Py_NewRef(Py_None)
        : PyBytes_FromStringAndSize((char *)start, copy(out, cursor) - start);
    PyMem_Free(start);
    PyBuffer_Release(&data);
    return joined;
}

static PyMethodDef methods[] = {
    {"join_section", join_section, METH_VARARGS, "See joining.py."},
    {NULL, NULL, 0, NULL},
};

static int initialize(PyObject *module)
{
    uint32_t power = 1u << 31; /* x^0 */
    for (int size = 0; size <= SHIFT_BYTES_MAX; size++) {
        shifts[size] = power;
        for (int bit = 0; bit < 8; bit++)
            power = times_x(power);
    }
    return PyModule_AddIntConstant(module, "VERSION", VERSION);
}

static PyModuleDef_Slot slots[] = {
    {Py_mod_exec, initialize},
    {0, NULL},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, "_joining", "Joins index entries.", 0, methods, slots, NULL, NULL, NULL,
};

PyMODINIT_FUNC PyInit__joining(void)
{
    return PyModuleDef_Init(&definition);
}
