"""JSON values that no printer need write, and where Milena's parser differs from Google's."""

NUMBERS = """0 -0 1 -1 1.0 1.5 1e2 1E+2 100e-2 2147483647 2147483648 -2147483649 4294967296
9007199254740993 9007199254740993.0 -9223372036854775808 18446744073709551615 18446744073709551616
3.4028235e38 1e39 1e400"""
TEXTS = """NaN Infinity -Infinity inf 0x10 +1 true ONE UNO one NULL_VALUE +/8= +/8 -_8= -_8
2026-05-04T13:30:00Z 2026-05-04T13:30:00.123456789+02:00 1969-12-31T23:59:59.5-08:30
2026-05-04t13:30:00z 2026-05-04T13:30:00+0200 2026-05-04T13:30:00 2026-02-30T00:00:00Z
0001-01-01T00:00:00+01:00 9999-12-31T23:59:59Z 1s -0.5s 1.000000001s 1.0000000001s 315576000001s
a.bC,d a_b"""
OTHERS = """null true "" [] [1,"2"] [null] [[1]] {} {"1":"2"} {"1":null} {"true":1} {"1":1,"1":2}
{"aB":1} {"a_b":1} {"aB":1,"a_b":2} {"C":1} {"c":1,"d":{}} {"c":1,"d":null} {"seconds":1}
{"number_value":"NaN"} {"aB":1,"@type":"t/N"} {"@type":"t/Unknown"}
{"@type":"t/google.protobuf.Duration","value":"1s"} {"@type":"t/google.protobuf.Empty"}
{"@type":"t/google.protobuf.Empty","value":{}}"""
SPELLINGS = f"{NUMBERS} {OTHERS}".split() + [f'"{it}"' for it in f"{NUMBERS} {TEXTS}".split()]

# A pattern for "ACCEPTED_BY TYPE SPELLING", and the reason.
DIFFERENCES = [
    (r'both \w+ "?9007199254740993\.0"?', "Python rounds this integer to a double"),
    (r"both \w+ -0", "Python reads -0 as an integer, which has no sign"),
    (r"Google \w+ true", "Python takes true for the number 1"),
    (r'Google \w+ "?1e(39|400)"?', "Python turns a number that is out of range into infinity"),
    (r'Google (?i:double|float)\w* "(inf|\+1)"', "Python accepts its own notation of numbers"),
    (r"Google (?i:bytes)\w* .*[.:].*", "Python skips characters that base64 lacks"),
    (r'Google Duration "1\.0{9}1s"', "Python rounds to nanoseconds"),
    (r'Google (Empty|message) (""|\[\])', "Python takes anything empty for a message"),
    (r'Google (enum|NullValue) "?-?(1\.5|\d{10}.*)', "Python truncates the number of an enum"),
    (r'Google NullValue "[-+]?\d"', "the mapping has no quoted numbers for NullValue"),
    (r'Google message \{"aB":1,"a_b":2\}', "Python misses a field that has both of its names"),
    (r'Google Value \{"number_value":"NaN"\}', "Milena prints NaN so, and rejects the tie"),
    (r"Milena (?i:float)\w* 3\.4028235e38", "this is the shortest form of the largest float"),
    (r'Milena Any .*Empty","value":\{\}\}', "Milena also reads Empty as a well-known type"),
    (r"Milena (Duration|FieldMask|Timestamp) \{.*", "Milena prints invalid values as objects"),
    (r"Milena FieldMask .*_.*", "Milena accepts the names of the schema in a path"),
    (r'Milena Timestamp .*(z|\+0200)"', "Milena accepts more of RFC 3339 and ISO 8601"),
    (r'Milena \w+ \{"1":1,"1":2\}', "the last value of a key counts, as on the wire"),
]
