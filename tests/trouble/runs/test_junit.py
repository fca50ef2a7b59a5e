"""Tests for the JUnit XML report."""

from xml.etree.ElementTree import parse

from tidings.trouble.runs.junit import Case, write_junit


def test_report_omits_the_password_of_a_relay(tmp_path):
    replay = "tidings trouble --relay DATABASE_URL=postgres://shop:secret@localhost:5432/shop"
    write_junit(tmp_path / "report.xml", [Case("seed 1", 1.0, "hung", replay)])
    details = parse(tmp_path / "report.xml").find(".//failure").text
    assert "secret" not in details
    assert details.endswith("localhost:5432/shop")
