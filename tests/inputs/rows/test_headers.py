"""A first row of data is refused instead of becoming the header, and ordinary headers load."""

import io

import pytest

from tidings.inputs.rows.formats import open_rows
from tidings.inputs.rows.layout import MissingHeader
from tidings.inputs.rows.model import RowOptions

VALUES = [
    "ann@example.com|bob.jones@mail.example.org|cleo+1@example.com",
    "Ann <ann@example.com>|Bob <bob@example.com>|Cleo <cleo@example.com>",
    "https://example.com/a|http://example.org|https://example.net/?q=1",
    "fe80::a|2001:db8::7|::1",
    "aa:bb:cc:dd:ee:ff|00:1b:44:11:3a:b7|00:1b:44:11:3a:b8",
    "f47ac10b-58cc-4372-a567-0e02b2c3d479|9b2f1c3e-0d4a-4b6f-8c7d-1e2f3a4b5c6d",
    "d41d8cd98f00b204e9800998ecf8427e|0cc175b9c0f1b6a831c399e269772661",
    "12 Main Street|7 Elm Road|221b Baker Street",
    "Hauptstraße 1|Am Markt 22|Ringweg 7a",
    "+49 30 1234567|+1 (555) 010-9999|+44 20 7946 0000",
    "31/01/2026|01/02/2026|02/02/2026",
    "09:30|10:15|11:00",
    "$12.50|$3.00|$100.00",
    "A-1001|B-2002|C-17",
    "SKU-1|SKU-2|SKU-10",
    "user1|user2|user3",
    "A1|B2|C3",
    "AB12CD|XY98ZT|QR55LM",
    "SW1A 1AA|EC1A 1BB|WC2N 5DU",
    "DE89370400440532013000|GB29NWBK60161331926819|FR1420041010050500013M02606",
    "cus_9f3Kd82a|cus_Zx81mmQ4|cus_77abXk0p",
    "a3f9c2e|91bd0f4|c07e55a",
    "DE|FR|IT",
    "EUR|USD|GBP",
]

HEADERS = [
    "name,email,city|Ann,ann@example.com,Berlin|Bob,bob@example.com,Paris",
    "name,city|Ann,Berlin|Bob,Paris",
    "address1,address2|12 Main Street,Flat 2|7 Elm Road,Flat 9",
    "Name,Address 1|Ann,Hauptstraße 5|Bob,Am Markt 22",
    "col1,col2|val1,val2|val3,val4",
    "in1,in2|foo1,bar2|baz3,qux4",
    "field1,field2|a1,b1",
    "Q1,Q2|yes,no|no,no",
    "Q1,Q2|A1,A3|A2,A1",
    "id,Q1|1,A1|2,B2",
    "file,sha256,md5|a,0cc175b9c0f1b6a831c399e269772661,d41d8cd98f00b204e9800998ecf8427e",
    "Country,ISO|Germany,DEU|France,FRA",
    "country,ISO3166-2|Germany,DE-BY|France,FR-75",
    "ID,SKU,NAME|AB,XYZ,ANNA|CD,QRS,OTTO",
    "FROM,TO|EDDF,DE|LFPG,FR",
    "ICD10,text|E11,diabetes|A00,cholera",
    "s3_key,utf8_name|a/b.txt,Ann|c/d.txt,Bob",
    "day,ann@example.com,bob@example.com|Monday,3,4|Tuesday,5,6",
    "region,2024 sales,2025 sales|North,1,2|South,3,4",
    "region,01/2026,18-24|North,1.5,12%|South,3,40%",
    "CITY,STATE|RENO,TEXAS|WACO,IDAHO",
    "time,09:00,10:00|Monday,open,closed|Tuesday,open,open",
    "@timestamp,@version|2026-01-31,1",
    "name,type|name,string|type,string",
    "id,name,address1,sha256,ISO3166",
]


def documents(lines, **options):
    file = io.BytesIO("\n".join(lines).encode())
    return [row.document for row in open_rows(file, "csv", RowOptions(**options)).rows()]


@pytest.mark.parametrize("layout", ["{}", "Ann,{},Berlin", "{};n/a"])
@pytest.mark.parametrize("values", VALUES)
def test_first_row_that_resembles_its_column_is_refused(values, layout):
    lines = [*map(layout.format, values.split("|"))]
    with pytest.raises(MissingHeader, match="line 1 does not look like a header"):
        documents(lines)
    assert len(documents(lines, skip_lines=0)) == len(lines) - 1
    names = ["a", "b", "c"][: 1 + lines[0].count(",") + lines[0].count(";")]
    assert len(documents(lines, columns=names)) == len(lines)


@pytest.mark.parametrize("value", ["ann@example.com", "A-1001", "+49 30 1234567"])
def test_only_row_is_refused_if_it_has_a_value(value):
    with pytest.raises(MissingHeader, match="looks like a value"):
        documents([f"Ann,{value}"])


def test_address_is_refused_although_another_cell_looks_like_a_name():
    with pytest.raises(MissingHeader, match=r"'ann@example\.com' looks like a value"):
        documents(["ann@example.com,unknown", "bob@example.com,7"])


def test_data_below_a_title_is_refused():
    with pytest.raises(MissingHeader, match="line 3 does not look like a header"):
        documents(["Customers", "", "Ann,ann@example.com,Rome", "Bob,bob@example.com,Oslo"])


@pytest.mark.parametrize("text", HEADERS)
def test_ordinary_header_is_accepted(text):
    lines = text.split("|")
    assert len(documents(lines)) == len(lines) - 1
