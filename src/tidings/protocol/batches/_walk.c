/* The walk over the records of a batch, compiled: see walk.py, keys.py, records.py, stamping.py and
 * tables/batches.py, whose Python does the same.
 *
 * Pure functions on bytes. They keep nothing, and never read outside the buffer they were given.
 */

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define VERSION 1 /* must match walk.py */
#define NO_TIMESTAMP_MS (-1)
#define FAULTS_MAX 100
#define KEY_BYTES_MAX 32
#define ALONE_BYTES_MAX 262144 /* for larger inputs the GIL is released */

typedef struct {
    const uint8_t *at;
    const uint8_t *end;
} Cursor;

/* Read a zigzag varint of at most `bits` bits; false if it is truncated or larger. */
static inline bool read_varint(Cursor *cursor, int bits, int64_t *value)
{
    uint64_t found = 0;
    for (int shift = 0; shift < bits; shift += 7) {
        if (cursor->at == cursor->end)
            return false;
        uint64_t byte = *cursor->at++;
        uint64_t payload = byte & 0x7F;
        if (shift + 7 > bits && payload >> (bits - shift))
            return false;
        found |= payload << shift;
        if (byte < 0x80) {
            *value = (int64_t)(found >> 1) ^ -(int64_t)(found & 1);
            return true;
        }
    }
    return false;
}

/* Skip a length-prefixed field; the length -1 means null. */
static inline bool skip_sized(Cursor *cursor, int64_t *length)
{
    if (!read_varint(cursor, 32, length) || *length < -1 || *length > cursor->end - cursor->at)
        return false;
    if (*length > 0)
        cursor->at += *length;
    return true;
}

static bool skip_headers(Cursor *cursor)
{
    int64_t count, length;
    if (!read_varint(cursor, 32, &count) || count < 0)
        return false;
    while (count--)
        if (!skip_sized(cursor, &length) || length < 0 || !skip_sized(cursor, &length))
            return false;
    return true;
}

/* The limits that a topic sets for every record. */
typedef struct {
    int64_t oldest_ms, newest_ms;
    int needs_keys;
} Limits;

typedef struct {
    int64_t time_ms, offset_delta, key_bytes, value_bytes;
    const uint8_t *key, *value, *headers;
} Record;

/* Read the record at the cursor and advance; false, without advancing, if it is malformed. */
static bool read_record(Cursor *all, int64_t base_ms, Record *record)
{
    Cursor inside = *all;
    int64_t length, delta_ms;
    if (!read_varint(&inside, 32, &length) || length < 1 || length > inside.end - inside.at)
        return false;
    inside.end = inside.at + length;
    inside.at++; /* the attributes */
    if (!read_varint(&inside, 64, &delta_ms) || !read_varint(&inside, 32, &record->offset_delta)
        || !skip_sized(&inside, &record->key_bytes))
        return false;
    record->key = inside.at - (record->key_bytes > 0 ? record->key_bytes : 0);
    if (!skip_sized(&inside, &record->value_bytes))
        return false;
    record->headers = inside.at;
    record->value = inside.at - (record->value_bytes > 0 ? record->value_bytes : 0);
    if (!skip_headers(&inside) || inside.at != inside.end
        || __builtin_add_overflow(base_ms, delta_ms, &record->time_ms))
        return false;
    all->at = inside.end;
    return true;
}

static inline bool is_within(const Record *record, const Limits *limits)
{
    if (limits->needs_keys && record->key_bytes < 0)
        return false;
    return record->time_ms == NO_TIMESTAMP_MS
        || (record->time_ms >= limits->oldest_ms && record->time_ms <= limits->newest_ms);
}

/* The faulty records that a walk has found. */
typedef struct {
    int count;
    Py_ssize_t places[FAULTS_MAX + 1], positions[FAULTS_MAX + 1];
} Faults;

static inline void note(Faults *faults, Py_ssize_t place, Py_ssize_t position)
{
    faults->places[faults->count] = place;
    faults->positions[faults->count++] = position;
}

/* Return the faults as a list of pairs; NULL if out of memory. */
static PyObject *listed(const Faults *faults)
{
    PyObject *list = PyList_New(0);
    for (int i = 0; list != NULL && i < faults->count; i++) {
        PyObject *fault = Py_BuildValue("nn", faults->places[i], faults->positions[i]);
        if (fault == NULL || PyList_Append(list, fault) != 0)
            Py_CLEAR(list);
        Py_XDECREF(fault);
    }
    return list;
}

/* Convert an argument; false after an error. A format string would take longer than a small batch,
 * and `PyLong_AsLongLong` takes five times as long for a timestamp. */
static inline bool parse_integer(PyObject *argument, long long *value)
{
    int overflow;
    *value = PyLong_AsLongLongAndOverflow(argument, &overflow);
    if (overflow)
        PyErr_SetString(PyExc_OverflowError, "an argument has more than 64 bits");
    return *value != -1 || !PyErr_Occurred();
}

static PyObject *walk_records(PyObject *module, PyObject *const *args, Py_ssize_t arg_count)
{
    Py_buffer data;
    Py_ssize_t place = 0;
    long long start, count, base_ms, oldest_ms, newest_allowed_ms;
    int needs_keys;
    (void)module;
    if (arg_count != 5 || !PyTuple_Check(args[4]) || PyTuple_Size(args[4]) != 3)
        return PyErr_Format(PyExc_TypeError, "expected (data, start, count, base_ms, limits)");
    if (!parse_integer(args[1], &start) || !parse_integer(args[2], &count) || !parse_integer(args[3], &base_ms)
        || !parse_integer(PyTuple_GetItem(args[4], 0), &oldest_ms)
        || !parse_integer(PyTuple_GetItem(args[4], 1), &newest_allowed_ms)
        || (needs_keys = PyObject_IsTrue(PyTuple_GetItem(args[4], 2))) < 0
        || PyObject_GetBuffer(args[0], &data, PyBUF_SIMPLE) != 0)
        return NULL;
    if (start < 0 || start > data.len) {
        PyBuffer_Release(&data);
        PyErr_SetString(PyExc_ValueError, "the records begin outside the buffer");
        return NULL;
    }

    const uint8_t *beginning = data.buf;
    Cursor all = {beginning + start, beginning + data.len};
    Limits limits = {oldest_ms, newest_allowed_ms, needs_keys};
    int64_t newest_ms = NO_TIMESTAMP_MS;
    bool is_numbered = true;
    Faults faults; /* clearing its arrays would take longer than a small batch */
    faults.count = 0;
    /* The loop touches no Python objects, so it can run without the GIL. */
    PyThreadState *thread = data.len > ALONE_BYTES_MAX ? PyEval_SaveThread() : NULL;
    for (; place < count && faults.count < FAULTS_MAX; place++) {
        Py_ssize_t position = all.at - beginning;
        Record record;
        bool is_read = read_record(&all, base_ms, &record);
        if (!is_read || !is_within(&record, &limits))
            note(&faults, place, position);
        if (!is_read)
            break;
        is_numbered = is_numbered && record.offset_delta == place;
        if (record.time_ms > newest_ms)
            newest_ms = record.time_ms;
    }
    if (!faults.count && all.at != all.end)
        note(&faults, count, all.at - beginning);
    if (thread != NULL)
        PyEval_RestoreThread(thread);
    PyBuffer_Release(&data);
    PyObject *is_numbered_too = is_numbered ? Py_True : Py_False;
    PyObject *list = faults.count ? listed(&faults) : Py_NewRef(Py_None);
    PyObject *newest = list == NULL ? NULL : PyLong_FromLongLong(newest_ms);
    PyObject *walked = newest == NULL ? NULL : PyTuple_Pack(3, newest, is_numbered_too, list);
    Py_XDECREF(list);
    Py_XDECREF(newest);
    return walked;
}

/* The records of a batch whose keys compaction examines. */
typedef struct {
    Py_buffer data;
    Py_ssize_t count;
    long long base_offset;
    PyObject *newest, *digest;
} Keyed;

static bool take_keyed(PyObject *args, Keyed *keyed)
{
    return PyArg_ParseTuple(args, "y*nLOO", &keyed->data, &keyed->count, &keyed->base_offset,
        &keyed->newest, &keyed->digest);
}

static inline Cursor begin(const Keyed *keyed)
{
    const uint8_t *data = keyed->data.buf;
    return (Cursor){data, data + keyed->data.len};
}

/* Whether all records are well-formed. */
static bool is_sound(const Keyed *keyed)
{
    Cursor all = begin(keyed);
    Record record;
    for (Py_ssize_t place = 0; place < keyed->count; place++)
        if (!read_record(&all, 0, &record))
            return false;
    return true;
}

/* Return the key of a record, or its digest if it is long. */
static PyObject *key_of(const Record *record, PyObject *digest)
{
    PyObject *key = PyBytes_FromStringAndSize((const char *)record->key, record->key_bytes);
    if (key == NULL || record->key_bytes <= KEY_BYTES_MAX)
        return key;
    PyObject *digested = PyObject_CallFunctionObjArgs(digest, key, NULL);
    Py_DECREF(key);
    return digested;
}

static PyObject *note_keys(PyObject *module, PyObject *args)
{
    Keyed keyed;
    (void)module;
    if (!take_keyed(args, &keyed))
        return NULL;
    bool sound = is_sound(&keyed), is_noted = true;
    Cursor all = begin(&keyed);
    for (Py_ssize_t place = 0; sound && is_noted && place < keyed.count; place++) {
        Record record;
        read_record(&all, 0, &record);
        if (record.key_bytes < 0)
            continue;
        PyObject *key = key_of(&record, keyed.digest);
        PyObject *offset = PyLong_FromLongLong(keyed.base_offset + record.offset_delta);
        is_noted = key != NULL && offset != NULL && PyDict_SetItem(keyed.newest, key, offset) == 0;
        Py_XDECREF(key);
        Py_XDECREF(offset);
    }
    PyBuffer_Release(&keyed.data);
    return is_noted ? PyBool_FromLong(sound) : NULL;
}

/* Whether no newer record has the key of this one; -1 after an error. */
static int is_newest(const Keyed *keyed, const Record *record)
{
    PyObject *key = key_of(record, keyed->digest);
    if (key == NULL)
        return -1;
    PyObject *known = PyDict_GetItemWithError(keyed->newest, key);
    Py_DECREF(key);
    if (known == NULL)
        return PyErr_Occurred() ? -1 : 1;
    long long offset = PyLong_AsLongLong(known);
    if (offset == -1 && PyErr_Occurred())
        return -1;
    return offset <= keyed->base_offset + record->offset_delta;
}

static PyObject *newest_records(PyObject *module, PyObject *args)
{
    Keyed keyed;
    (void)module;
    if (!take_keyed(args, &keyed))
        return NULL;
    if (!is_sound(&keyed)) {
        PyBuffer_Release(&keyed.data);
        Py_RETURN_NONE;
    }
    PyObject *found = PyList_New(0);
    Cursor all = begin(&keyed);
    const uint8_t *beginning = all.at;
    for (Py_ssize_t place = 0; found != NULL && place < keyed.count; place++) {
        Py_ssize_t position = all.at - beginning;
        Record record;
        read_record(&all, 0, &record);
        int is_kept = record.key_bytes < 0 ? 0 : is_newest(&keyed, &record);
        if (is_kept == 0)
            continue;
        PyObject *kept = is_kept < 0 ? NULL : Py_BuildValue("nnO", position, all.at - beginning,
            record.value_bytes < 0 ? Py_False : Py_True);
        if (kept == NULL || PyList_Append(found, kept) != 0)
            Py_CLEAR(found);
        Py_XDECREF(kept);
    }
    PyBuffer_Release(&keyed.data);
    return found;
}

/* Return bytes, or None for a length of -1. */
static PyObject *content(const uint8_t *data, int64_t length)
{
    if (length < 0)
        Py_RETURN_NONE;
    return PyBytes_FromStringAndSize((const char *)data, length);
}

/* Return the headers of a valid record as pairs of a name and a value. */
static PyObject *headers_of(const Record *record, const uint8_t *end)
{
    Cursor cursor = {record->headers, end};
    int64_t count = 0, length = 0;
    read_varint(&cursor, 32, &count);
    PyObject *headers = PyTuple_New(count);
    for (Py_ssize_t place = 0; headers != NULL && place < count; place++) {
        skip_sized(&cursor, &length);
        PyObject *name = PyUnicode_DecodeUTF8((const char *)cursor.at - length, length, NULL);
        skip_sized(&cursor, &length);
        PyObject *value = content(cursor.at - (length > 0 ? length : 0), length);
        PyObject *header = name == NULL || value == NULL ? NULL : PyTuple_Pack(2, name, value);
        Py_XDECREF(name);
        Py_XDECREF(value);
        if (header == NULL || PyTuple_SetItem(headers, place, header) != 0)
            Py_CLEAR(headers);
    }
    return headers;
}

/* Create a named tuple without calling Python code. Steals the reference to `fields`. */
static PyObject *named(PyObject *type, PyObject *fields)
{
    newfunc make = (newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new);
    PyObject *arguments = fields == NULL ? NULL : PyTuple_Pack(1, fields);
    PyObject *made = arguments == NULL ? NULL : make((PyTypeObject *)type, arguments, NULL);
    Py_XDECREF(arguments);
    Py_XDECREF(fields);
    return made;
}

static PyObject *decode_records(PyObject *module, PyObject *args)
{
    Py_buffer data;
    Py_ssize_t skipped, count;
    long long base_ms;
    PyObject *placed_type, *fields_type;
    (void)module;
    if (!PyArg_ParseTuple(args, "y*nnLO!O!", &data, &skipped, &count, &base_ms, &PyType_Type,
            &placed_type, &PyType_Type, &fields_type))
        return NULL;
    PyObject *found = PyList_New(0);
    const uint8_t *beginning = data.buf;
    Cursor all = {beginning, beginning + data.len};
    for (Py_ssize_t place = 0; found != NULL && place < count; place++) {
        Record record;
        if (!read_record(&all, base_ms, &record)) {
            Py_DECREF(found);
            PyBuffer_Release(&data);
            Py_RETURN_NONE;
        }
        if (place < skipped)
            continue;
        PyObject *fields = named(fields_type, Py_BuildValue("LNNN", (long long)record.time_ms,
            content(record.key, record.key_bytes), content(record.value, record.value_bytes),
            headers_of(&record, all.at)));
        PyObject *placed = fields == NULL ? NULL
            : named(placed_type, Py_BuildValue("LN", (long long)record.offset_delta, fields));
        if (placed == NULL || PyList_Append(found, placed) != 0)
            Py_CLEAR(found);
        Py_XDECREF(placed);
    }
    PyBuffer_Release(&data);
    /* Python's decoder keeps the bytes of a header name that is not UTF-8. */
    if (found == NULL && PyErr_ExceptionMatches(PyExc_UnicodeDecodeError)) {
        PyErr_Clear();
        Py_RETURN_NONE;
    }
    return found;
}

/* A column of bytes as Arrow has it: where each value ends, the values, and a bit for each: 0 is null.
 * The first end belongs to the place before the first value. */
typedef struct {
    Py_buffer ends, data, valid;
} Binary;

static bool put(Binary *column, Py_ssize_t place, const uint8_t *value, int64_t length)
{
    if (column->ends.len / 4 <= place + 1 || column->valid.len <= place / 8)
        return false;
    int32_t *ends = column->ends.buf;
    int64_t start = ends[place], end = start + (length > 0 ? length : 0);
    if (end > column->data.len || end > INT32_MAX)
        return false;
    if (length > 0)
        memcpy((uint8_t *)column->data.buf + start, value, length);
    if (length >= 0)
        ((uint8_t *)column->valid.buf)[place / 8] |= 1 << place % 8;
    ends[place + 1] = (int32_t)end;
    return true;
}

/* The headers of all records: where those of each end, and their names and contents. */
typedef struct {
    Py_buffer ends;
    Binary names, contents;
} Headers;

static bool put_headers(Headers *headers, Py_ssize_t place, const Record *record, const uint8_t *end)
{
    if (headers->ends.len / 4 <= place + 1)
        return false;
    int32_t *ends = headers->ends.buf, at = ends[place];
    Cursor cursor = {record->headers, end};
    int64_t count = 0, length = 0;
    read_varint(&cursor, 32, &count);
    for (; count > 0; count--, at++) {
        skip_sized(&cursor, &length);
        if (!put(&headers->names, at, cursor.at - length, length))
            return false;
        skip_sized(&cursor, &length);
        if (!put(&headers->contents, at, cursor.at - (length > 0 ? length : 0), length))
            return false;
    }
    ends[place + 1] = at;
    return true;
}

/* Add the records of a batch within a span of offsets to columns that have `place` records.
 *
 * Return how many they have then; -1 if one is malformed. */
static PyObject *fill_columns(PyObject *module, PyObject *args)
{
    Py_buffer data, offsets, times;
    Binary keys, values;
    Headers headers;
    Py_ssize_t count, place;
    long long base_offset, base_ms, first, end;
    (void)module;
    /* No tuples of buffers: CPython 3.11 makes room for one cleanup in each. */
    if (!PyArg_ParseTuple(args, "y*nLL(LL)nw*w*w*w*w*w*w*w*w*w*w*w*w*w*w*", &data, &count,
            &base_offset, &base_ms, &first, &end, &place, &offsets, &times, &keys.ends, &keys.data,
            &keys.valid, &values.ends, &values.data, &values.valid, &headers.ends,
            &headers.names.ends, &headers.names.data, &headers.names.valid, &headers.contents.ends,
            &headers.contents.data, &headers.contents.valid))
        return NULL;
    const uint8_t *beginning = data.buf;
    Cursor all = {beginning, beginning + data.len};
    bool is_sound = place >= 0 && offsets.len / 8 - place >= count && times.len / 8 - place >= count;
    PyThreadState *thread = PyEval_SaveThread();
    for (; is_sound && count > 0; count--) {
        Record record;
        is_sound = read_record(&all, base_ms, &record);
        if (!is_sound)
            break;
        int64_t offset = base_offset + record.offset_delta;
        if (offset < first || offset >= end)
            continue;
        ((int64_t *)offsets.buf)[place] = offset;
        ((int64_t *)times.buf)[place] = record.time_ms;
        is_sound = put(&keys, place, record.key, record.key_bytes)
            && put(&values, place, record.value, record.value_bytes)
            && put_headers(&headers, place, &record, all.at);
        place++;
    }
    PyEval_RestoreThread(thread);
    Py_buffer *taken[] = {&data, &offsets, &times, &keys.ends, &keys.data, &keys.valid, &values.ends,
        &values.data, &values.valid, &headers.ends, &headers.names.ends, &headers.names.data,
        &headers.names.valid, &headers.contents.ends, &headers.contents.data,
        &headers.contents.valid};
    for (size_t each = 0; each < sizeof taken / sizeof *taken; each++)
        PyBuffer_Release(taken[each]);
    return PyLong_FromSsize_t(is_sound ? place : -1);
}

/* Positions and sizes in the header of a batch. */
enum { LENGTH_AT = 8, LEADER_EPOCH_AT = 12, LAST_OFFSET_DELTA_AT = 23, HEADER_BYTES = 61 };

static int32_t read_int32(const char *at)
{
    const uint8_t *bytes = (const uint8_t *)at;
    return (int32_t)((uint32_t)bytes[0] << 24 | bytes[1] << 16 | bytes[2] << 8 | bytes[3]);
}

static void write_big_endian(char *out, int size, uint64_t value)
{
    for (; size > 0; value >>= 8)
        out[--size] = (char)value;
}

static PyObject *view_of(PyObject *buffer, Py_ssize_t start, Py_ssize_t end)
{
    PyObject *whole = PyMemoryView_FromObject(buffer);
    PyObject *part = whole == NULL ? NULL : PySequence_GetSlice(whole, start, end);
    Py_XDECREF(whole);
    return part;
}

static PyObject *stamp_joined(PyObject *module, PyObject *args)
{
    PyObject *joined;
    Py_ssize_t position = 0, first = 0, selected = 0;
    long long base, last, offset, end_offset, room_bytes, first_base = 0;
    int may_exceed, leader_epoch;
    (void)module;
    if (!PyArg_ParseTuple(args, "OLLLLLpi", &joined, &base, &last, &offset, &end_offset,
            &room_bytes, &may_exceed, &leader_epoch))
        return NULL;
    bool is_in_place = PyByteArray_CheckExact(joined);
    char *data = is_in_place ? PyByteArray_AsString(joined) : PyBytes_AsString(joined);
    if (data == NULL)
        return NULL;
    Py_ssize_t size_bytes = is_in_place ? PyByteArray_Size(joined) : PyBytes_Size(joined);
    for (bool is_open = true; position + HEADER_BYTES <= size_bytes;) {
        int64_t size = (int64_t)LEADER_EPOCH_AT + read_int32(data + position + LENGTH_AT);
        int32_t delta = read_int32(data + position + LAST_OFFSET_DELTA_AT);
        if (size < HEADER_BYTES || size > size_bytes - position || delta < 0
            || base >= INT64_MAX - delta)
            Py_RETURN_NONE;
        if (is_open && base + delta >= offset) {
            is_open = (selected + size <= room_bytes || (may_exceed && !selected)) && base < end_offset;
            if (!selected) {
                first = position;
                first_base = base;
            }
            if (is_open) {
                selected += size;
                offset = base + delta + 1;
            }
        }
        position += size;
        base += (int64_t)delta + 1;
    }
    if (position != size_bytes || base - 1 != last)
        Py_RETURN_NONE;
    PyObject *batches = is_in_place
        ? view_of(joined, first, first + selected)
        : PyBytes_FromStringAndSize(NULL, selected);
    if (batches == NULL)
        return NULL;
    char *out = is_in_place ? data + first : memcpy(PyBytes_AsString(batches), data + first, selected);
    for (char *end = out + selected; out < end; out += LEADER_EPOCH_AT + read_int32(out + LENGTH_AT)) {
        write_big_endian(out, 8, first_base);
        write_big_endian(out + LEADER_EPOCH_AT, 4, leader_epoch);
        first_base += (int64_t)read_int32(out + LAST_OFFSET_DELTA_AT) + 1;
    }
    return Py_BuildValue("NL", batches, offset);
}

static PyMethodDef methods[] = {
    {"stamp_joined", stamp_joined, METH_VARARGS, "See stamping.py."},
    {"fill_columns", fill_columns, METH_VARARGS, "See tables/batches.py."},
    {"decode_records", decode_records, METH_VARARGS, "See records.py."},
    {"walk_records", (PyCFunction)(void (*)(void))walk_records, METH_FASTCALL, "See walk.py."},
    {"note_keys", note_keys, METH_VARARGS, "See keys.py."},
    {"newest_records", newest_records, METH_VARARGS, "See keys.py."},
    {NULL, NULL, 0, NULL},
};

static int add_version(PyObject *module)
{
    return PyModule_AddIntConstant(module, "VERSION", VERSION);
}

static PyModuleDef_Slot slots[] = {
    {Py_mod_exec, add_version},
    {0, NULL},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, "_walk", "The walk over the records of a batch.", 0, methods, slots,
    NULL, NULL, NULL,
};

PyMODINIT_FUNC PyInit__walk(void)
{
    return PyModuleDef_Init(&definition);
}
