package formats

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func mustFilter(t testing.TB, text string) *recordfilter.Filter {
	t.Helper()

	filter, err := recordfilter.Parse(text)
	if err != nil {
		t.Fatalf("Parse(%s) failed: %v", text, err)
	}
	return filter
}

func matches(t testing.TB, filter *recordfilter.Filter, parsed schema.Parsed, payload string) bool {
	t.Helper()

	isMatch, err := match(t, filter, parsed, payload)
	if err != nil {
		t.Fatalf("Match(%q) failed: %v", payload, err)
	}
	return isMatch
}

func match(t testing.TB, filter *recordfilter.Filter, parsed schema.Parsed, payload string) (bool, error) {
	t.Helper()

	values, err := parsed.(schema.Typed).DecodeValues([]byte(payload), filter)
	testkit.Must(t, err)
	shape := parsed.(schema.Typed).Shape([]string{"M"})
	return filter.Match(t.Context(), &recordfilter.Record{DecodedValue: values, ValueShape: shape})
}

func versionsOf(schemas ...schema.Parsed) recordfilter.Versions {
	return func(_ context.Context, _ string, names []string) iter.Seq2[*jsonshape.Shape, error] {
		return func(yield func(*jsonshape.Shape, error) bool) {
			for _, parsed := range schemas {
				if !yield(parsed.(schema.Typed).Shape(names), nil) {
					return
				}
			}
		}
	}
}

// column is a type in all three formats. Its values are numbers from 0, in their natural order.
type column struct {
	count                         int64
	avroType, protoType, jsonType string
	literal                       func(n int64) string // in a random spelling
	avro                          func(n int64) []byte
	protobuf                      func(field protowire.Number, n int64) string
}

func omitDefault(field protowire.Number, n int64) string {
	if n == 0 {
		return ""
	}
	return varintField(field, n)
}

func (g *generator) column(name string) column {
	number := func(n int64) string { return fmt.Sprint(n, pick(g, "", ".0")) }
	texts := []string{"", "Zoe", "Zoë", `a"b`}
	noon := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	times := []time.Time{{}, noon.Add(-time.Hour), noon, noon.Add(time.Second / 2), noon.Add(time.Second)}

	return pick(g,
		column{3, `"long"`, "int64", "integer", number, varint, omitDefault},
		column{3, `["int","long"]`, "google.protobuf.Int64Value", "number", number,
			func(n int64) []byte { return append(varint(g.Int64N(2)), varint(n)...) },
			func(field protowire.Number, n int64) string { return bytesField(field, omitDefault(1, n)) }},
		column{2, `"boolean"`, "bool", "boolean", func(n int64) string { return fmt.Sprint(n == 1) },
			func(n int64) []byte { return []byte{byte(n)} }, omitDefault},
		column{3, `{"type":"enum","name":"E` + name + `","symbols":["S0","S1","S2"]}`, "E", "string",
			func(n int64) string { return fmt.Sprintf(`"S%d"`, n) }, varint, omitDefault},
		column{4, `"string"`, "string", "string",
			func(n int64) string { return pick(g, strconv.Quote, strconv.QuoteToASCII)(texts[n]) },
			func(n int64) []byte { return withLength([]byte(texts[n])) },
			func(field protowire.Number, n int64) string {
				return strings.Repeat(bytesField(field, texts[n]), int(min(n, 1)))
			}},
		column{5, logical("long", "timestamp-millis"), "google.protobuf.Timestamp", "string",
			func(n int64) string {
				layout := pick(g, time.RFC3339Nano, "2006-01-02 15:04:05.000Z07:00", "2006-01-02T15:04:05.000-0700")
				return strconv.Quote(times[n].In(time.FixedZone("", 3600*g.IntN(3))).Format(layout))
			},
			func(n int64) []byte { return varint(times[n].UnixMilli()) },
			func(field protowire.Number, n int64) string {
				return bytesField(field, omitDefault(1, times[n].Unix())+omitDefault(2, int64(times[n].Nanosecond())))
			}},
	)
}

// condition returns a filter, and its meaning for the numbers of a row.
func (g *generator) condition(columns []column, depth int) (string, func(row []int64) bool) {
	if depth > 0 {
		left, isLeft := g.condition(columns, depth-1)
		right, isRight := g.condition(columns, g.IntN(depth))
		if g.IntN(2) == 0 {
			return "(" + left + " or " + right + ")", func(row []int64) bool { return isLeft(row) || isRight(row) }
		}
		text := "(" + left + " and (" + right + " | not))"
		return text, func(row []int64) bool { return isLeft(row) && !isRight(row) }
	}

	i := g.IntN(len(columns))
	n, path := g.Int64N(columns[i].count), fmt.Sprint(".value.body.f", i)
	operator := pick(g, "==", "!=", "<", "<=", ">", ">=")
	text := path + " " + operator + " " + columns[i].literal(n)
	if operator == "==" {
		text = pick(g, text, "("+path+" | IN("+columns[i].literal(n)+"))", columns[i].literal(n)+" == "+path)
	}

	return "(" + text + ")", func(row []int64) bool {
		order := cmp.Compare(row[i], n)
		return map[string]bool{
			"==": order == 0, "!=": order != 0, "<": order < 0, "<=": order <= 0, ">": order > 0, ">=": order >= 0,
		}[operator]
	}
}

// The columns are in a union of two records in Avro, and in an Any in Protobuf.
func schemasOf(t *testing.T, columns []column) map[schema.Type]schema.Parsed {
	var avro, properties []string
	var protobuf string
	for i, c := range columns {
		avro = append(avro, fmt.Sprintf(`{"name":"f%d","type":%s}`, i, c.avroType))
		protobuf += fmt.Sprintf("%s f%d = %d;", c.protoType, i, i+1)
		properties = append(properties, fmt.Sprintf(`"f%d":{"type":%q}`, i, c.jsonType))
	}

	return map[schema.Type]schema.Parsed{
		schema.Avro: mustParse(t, schema.Avro, record(`{"name":"body","type":[{"type":"record","name":"B","fields":[`+
			strings.Join(avro, ",")+`]},{"type":"record","name":"C","fields":[]}]}`)),
		schema.Protobuf: mustParse(t, schema.Protobuf, proto3+`import "google/protobuf/any.proto";
			import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
			message M { google.protobuf.Any body = 1; } enum E { S0 = 0; S1 = 1; S2 = 2; } message B {`+protobuf+"}"),
		schema.JSON: mustParse(t, schema.JSON, closed(`"body":`+closed(strings.Join(properties, ",")))),
	}
}

func (g *generator) row(columns []column) (row []int64, payloads map[schema.Type]string) {
	var avro, protobuf string
	var members []string
	for i, c := range columns {
		row = append(row, g.Int64N(c.count))
		avro += string(c.avro(row[i]))
		protobuf += c.protobuf(protowire.Number(i+1), row[i])
		members = append(members, fmt.Sprintf(`"f%d": %s`, i, c.literal(row[i])))
	}

	return row, map[schema.Type]string{
		schema.Avro:     "\x00" + avro,
		schema.Protobuf: "\x00" + bytesField(1, packAny("B", protobuf)),
		schema.JSON:     `{"body": {` + strings.Join(members, ", ") + "}}",
	}
}

func TestFilterEqualsComparisonOfValues(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	for range testkit.ShortOrFull(50, 500) {
		var columns []column
		for i := range 1 + g.IntN(5) {
			columns = append(columns, g.column(fmt.Sprint(i)))
		}

		schemas := schemasOf(t, columns)
		for range 10 {
			text, isWanted := g.condition(columns, g.IntN(3))
			filter := mustFilter(t, text)
			for range 5 {
				row, payloads := g.row(columns)
				for language, parsed := range schemas {
					testkit.Must(t, checkRecord(parsed, payloads[language]))
					if got := matches(t, filter, parsed, payloads[language]); got != isWanted(row) {
						t.Fatalf("Match(%s) = %t in %s, want %t for %s",
							text, got, language, !got, payloads[schema.JSON])
					}
				}
			}
			testkit.Must(t, filter.Check(t.Context(), versionsOf(), true))
		}
	}
}

func TestFilterSeesValuesOfSchema(t *testing.T) {
	order := mustParse(t, schema.Protobuf, message(`enum S { NEW = 0; DONE = 1; } S status = 1; bool paid = 2;
		int32 count = 3; optional int32 tip = 4; M next = 5; repeated M items = 6; map<string, M> tags = 7;`))
	declared := mustParse(t, schema.Protobuf, `message M { enum S { A = 3; B = 4; } optional S s = 1 [default = B];
		optional sint32 i = 2 [default = -2]; optional float f = 3 [default = 1.5]; optional int32 n = 4; }`)
	unions := mustParse(t, schema.Avro, record(`{"name":"amount","type":["int","long"]},
		{"name":"n","type":["int","long"]},{"name":"all","type":{"type":"map","values":["int","long"]}},
		{"name":"text","type":"string"}`))
	const longs = "\x02\x0a\x02\x0a\x02\x02k\x02\x0a\x00\x02\xff"

	for _, c := range []struct {
		parsed                   schema.Parsed
		payload, filter, wantErr string
	}{
		{order, "\x00", `(.value.count // 0) == 0 and (.value.paid | not) and (.value.status // "NEW") == "NEW"`, ""},
		{order, "\x00", `.value.tip == null and .value.next == null and .value.items == []`, ""},
		{order, "\x00", `.. == "NEW"`, ""},
		{order, "\x00", `.value | length == 5`, ""},
		{order, "\x00", `.value.status != "NWE"`, `"NWE" is not a value of the enum`},
		{order, "\x00", `.value.status != 1`, "types string and number"},
		{declared, "\x00", `.value.s == "B" and .value.i == -2 and .value.f == 1.5 and .value.n == null`, ""},
		{unions, longs, `.value.amount.long == 5 and .value.n == 5 and .value.amount.int == null`, ""},
		{unions, longs, `.value.all.k.long == 5 and (.value.amount | has("long"))`, ""},
		{unions, longs, `.value.all[].long == 5 and .value.long == null and .value.n == 5`, `field "long"`},
		{unions, longs, `.. | .long? == 5`, ""},
		{mustParse(t, schema.Avro, `["int","long"]`), "\x02\x0a", `.value.long == 5`, ""},
		{mustParse(t, schema.Avro, enum(`["A"]`)), "\x00", `.value != "B"`, "not a value of the enum"},
	} {
		filter := mustFilter(t, c.filter)
		if !matches(t, filter, c.parsed, c.payload) {
			t.Errorf("Match(%s) = false, want true", c.filter)
		}
		checkError(t, c.filter, filter.Check(t.Context(), versionsOf(), true), c.wantErr)
	}
}

const shopProto = proto3 + `import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
	import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
	message M { enum S { NEW = 0; PAID = 1; } S status = 1; int64 order_id = 2; Ship ship = 3;
		google.protobuf.Any body = 4; google.protobuf.Timestamp at = 5; google.protobuf.Duration wait = 6;
		map<string, int32> counts = 7; google.protobuf.Struct extra = 8; repeated Ship ships = 9; string sku = 10; }
	message Ship { enum S { NEW = 0; SENT = 1; } S status = 1; string parcel = 2; }
	message Refund { int32 cents = 1; }`

// The subject's versions decide after one record, even about a condition that the record does not reach.
func TestFilterIsCheckedAgainstSchema(t *testing.T) {
	shop := mustParse(t, schema.Protobuf, shopProto)
	for text, wantErr := range map[string]string{
		`.value.stauts != "PAID"`:                                        `field "stauts"`,
		`.value.orderId < 5`:                                             "order_id",
		`.value.parcel == null`:                                          `field "parcel"`,
		`.value.ships | any(.parcl == "a")`:                              `field "parcl"`,
		`.value.status == "NEW" or .value.status != "TSET"`:              `"TSET" is not a value`,
		`.value.status | IN("NEW", "PAYED")`:                             `"PAYED" is not a value`,
		`(.value.status // "NONE") != "TSET"`:                            `"TSET" is not a value`,
		`.value.status == "SENT"`:                                        `"SENT" is not a value`,
		`.value.order_id > 0 and .value.order_id != "7"`:                 "types number and string",
		`.value.at < "2026-1-15"`:                                        "is not a time",
		`.value.wait > "1m"`:                                             "is not a duration",
		`.value.order_id == 7 or .value.order_id == "7"`:                 "",
		`.value.status == "PAID" or .value.ship.status == "SENT"`:        "",
		`(.value.status // "NONE") != "NONE"`:                            "",
		`.value.counts.a, .value.extra.a.b, .value.body.a, .value.cents`: "",
		`.value | has("other")`:                                          "",
	} {
		filter := mustFilter(t, text)
		matches(t, filter, shop, "\x00"+bytesField(3, ""))
		checkError(t, text, filter.Check(t.Context(), versionsOf(shop), false), wantErr)
	}
}

func TestFilterAcceptsOtherVersions(t *testing.T) {
	first := mustParse(t, schema.Avro, record(`{"name":"s","type":`+enum(`["A"]`)+`}`))
	second := mustParse(t, schema.Avro, record(`{"name":"s","type":`+enum(`["A","B"]`)+`},{"name":"n","type":"int"}`))
	for _, c := range []struct {
		filter                     string
		versions                   []schema.Parsed
		wantEarlyErr, wantFinalErr string
	}{
		{`.value.s == "B" or .value.n == 1`, []schema.Parsed{first, second}, "", ""},
		{`.value.s == "C"`, []schema.Parsed{first, second}, "is not a value", "is not a value"},
		{`.value.n == 1`, nil, "", `field "n"`},
		{`.value.n? == 1`, nil, "", ""},
		{`.value.n? == 1`, []schema.Parsed{first}, "", `field "n"`},
	} {
		filter := mustFilter(t, c.filter)
		matches(t, filter, first, "\x00")
		checkError(t, c.filter, filter.Check(t.Context(), versionsOf(c.versions...), false), c.wantEarlyErr)
		checkError(t, c.filter, filter.Check(t.Context(), versionsOf(c.versions...), true), c.wantFinalErr)
	}
}

func TestFilterEqualityFollowsSchemaType(t *testing.T) {
	shop := mustParse(t, schema.Protobuf, shopProto)
	fields := bytesField(5, "") + bytesField(6, varintField(1, 7)) + bytesField(10, "7s")
	payload := "\x00" + fields + bytesField(4, packAny("M", fields))
	for text, want := range map[string]bool{
		`.value.at == "1970-01-01"`:  true,
		`.value.wait | IN("7.0s")`:   true,
		`.value.body.wait == "7.0s"`: true,
		`.value.sku == "7.0s"`:       false,
	} {
		if got := matches(t, mustFilter(t, text), shop, payload); got != want {
			t.Errorf("Match(%s) = %t, want %t", text, got, want)
		}
	}
}

func TestFilterReadsAny(t *testing.T) {
	shop := mustParse(t, schema.Protobuf, shopProto)
	for _, c := range []struct {
		packed, filter string
		want           bool
		wantErr        string
	}{
		{"Ship", `.value.body | .type_url == "t/Ship" and .["@type"] == "t/Ship" and .parcel == "a"`, true, ""},
		{"Other", `.value.body | .type_url == "t/Other" and .["@type"] == "t/Other" and .value != null`, true, ""},
		{"Other", `.value.body["@type"] == "t/Ship" and .value.body.parcel == "a"`, false, ""},
		{"Other", `.value.body.parcel? != "a"`, false, ""},
		{"Other", `.value.body.parcel != "a"`, false, `cannot read the field "parcel"`},
		{"Other", `.value.body | has("parcel")`, false, `cannot read the field "parcel"`},
	} {
		got, err := match(t, mustFilter(t, c.filter), shop, "\x00"+bytesField(4, packAny(c.packed, bytesField(2, "a"))))
		checkError(t, c.filter, err, c.wantErr)
		if got != c.want {
			t.Errorf("Match(%s) = %t for a %s, want %t", c.filter, got, c.packed, c.want)
		}
	}
}

func FuzzDecodeValues(f *testing.F) {
	parsed, filter := mustParse(f, schema.Protobuf, envelopeProto), mustFilter(f, "..")
	f.Add("\x00" + bytesField(1, packAny("shop.Envelope", bytesField(3, bytesField(1, bytesField(2, ""))))))
	f.Fuzz(func(t *testing.T, payload string) {
		if got, err := parsed.(schema.Typed).DecodeValues([]byte(payload), filter); err == nil && !json.Valid(got) {
			t.Errorf("DecodeValues(%q) = %s, want valid JSON", payload, got)
		}
	})
}
