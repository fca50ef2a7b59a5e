/* Reads many ranges of files while the GIL is released once: see ranges.py. */

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <fcntl.h>
#include <stdbool.h> /* GCC 12 lacks the keywords bool, nullptr and constexpr of C23. */
#include <string.h>
#include <unistd.h>

typedef struct {
    const char *path;
    long long position;
    Py_ssize_t size_bytes;
} Range;

/* Return the total size, or -1 with an exception. The paths belong to `items`. */
static Py_ssize_t parse_ranges(PyObject *items, Range *ranges, Py_ssize_t count)
{
    Py_ssize_t total_bytes = 0;
    for (Py_ssize_t index = 0; index < count; index++) {
        Range *range = &ranges[index];
        PyObject *item = PyTuple_GetItem(items, index);
        if (!PyArg_ParseTuple(item, "yLn", &range->path, &range->position, &range->size_bytes))
            return -1;
        if (range->size_bytes < 0 || range->size_bytes > PY_SSIZE_T_MAX - total_bytes) {
            PyErr_SetString(PyExc_ValueError, "a range has an invalid size");
            return -1;
        }
        total_bytes += range->size_bytes;
    }
    return total_bytes;
}

/* Read ranges of one file to `out`. Return the position after them, or NULL if one is incomplete. */
static char *read_file(const Range *first, const Range *end, char *out)
{
    int file = open(first->path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return NULL;
    for (const Range *range = first; range < end && out != NULL; range++) {
        bool is_complete = pread(file, out, range->size_bytes, range->position) == range->size_bytes;
        out = is_complete ? out + range->size_bytes : NULL;
    }
    close(file);
    return out;
}

static bool read_files(const Range *first, const Range *end, char *out)
{
    for (const Range *next = first; first < end && out != NULL; first = next) {
        while (next < end && strcmp(next->path, first->path) == 0)
            next++;
        out = read_file(first, next, out);
    }
    return out != NULL;
}

static PyObject *read_ranges(PyObject *, PyObject *items)
{
    /* Unlike a list, a tuple cannot lose its paths while the GIL is released. */
    Py_ssize_t count = PyTuple_Size(items);
    if (count < 0)
        return NULL;
    Range *ranges = PyMem_Calloc(count, sizeof(Range));
    if (ranges == NULL)
        return PyErr_NoMemory();
    Py_ssize_t total_bytes = parse_ranges(items, ranges, count);
    PyObject *data = total_bytes < 0 ? NULL : PyByteArray_FromStringAndSize(NULL, total_bytes);
    if (data != NULL) {
        char *out = PyByteArray_AsString(data);
        bool is_complete;
        Py_BEGIN_ALLOW_THREADS
        is_complete = read_files(ranges, ranges + count, out);
        Py_END_ALLOW_THREADS
        if (!is_complete) {
            Py_DECREF(data);
            data = Py_NewRef(Py_None);
        }
    }
    PyMem_Free(ranges);
    return data;
}

static PyMethodDef methods[] = {
    {"read_ranges", read_ranges, METH_O, "See ranges.py."},
    {},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "_ranges",
    .m_doc = "Reads ranges of files.",
    .m_methods = methods,
};

PyMODINIT_FUNC PyInit__ranges()
{
    return PyModuleDef_Init(&definition);
}
