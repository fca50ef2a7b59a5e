"""Check the metrics exposition format with Prometheus's own parser."""

from prometheus_client.parser import text_string_to_metric_families

from tidings.web.prometheus import Family, Histogram, Sample, render


def test_labels_and_values_round_trip() -> None:
    labels = {"topic": 'a "quoted"\\ name\nin two lines', "partition": "0"}
    families = [
        Family("a", "gauge", "What it is.", [Sample(2**53, labels), Sample(0.25), Sample(-1)]),
        Family("none", "counter", "Nothing.", []),
    ]
    gauge, empty = text_string_to_metric_families(render(families).decode())
    assert [(sample.labels, sample.value) for sample in gauge.samples] == [
        (labels, 2**53),
        ({}, 0.25),
        ({}, -1),
    ]
    assert (gauge.name, gauge.type, gauge.documentation) == ("a", "gauge", "What it is.")
    assert empty.samples == []


def test_histogram_buckets_are_cumulative_and_inclusive() -> None:
    histogram = Histogram((1, 2))
    for value in (0.5, 1, 1.5, 2, 3):
        histogram.observe(value)
    samples = histogram.samples({"api": "Fetch"})
    (family,) = text_string_to_metric_families(
        render([Family("d", "histogram", "Sizes.", samples)]).decode()
    )
    assert [(sample.name, sample.labels.get("le"), sample.value) for sample in family.samples] == [
        ("d_bucket", "1", 2),
        ("d_bucket", "2", 4),
        ("d_bucket", "+Inf", 5),
        ("d_sum", None, 8),
        ("d_count", None, 5),
    ]
