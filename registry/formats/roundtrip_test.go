package formats

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// generator produces values that are often at the edge of their type.
type generator struct {
	*rand.Rand
	names int
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) long() int64 {
	return pick(g, 0, -1, math.MinInt64, math.MaxInt64, 1<<53+1, int64(g.Uint64())>>g.IntN(64), g.Int64N(1<<41))
}

func (g *generator) double() float64 {
	nan := math.Float64frombits(0x7ff8 << 48)
	return pick(g, 0, math.Copysign(0, -1), nan, math.Inf(1), math.Inf(-1), 0.1, 5e-324, float64(g.long()),
		math.Ldexp(g.NormFloat64(), g.IntN(400)-200))
}

func (g *generator) text() string {
	return pick(g, "", "test", "NaN", "A", "1970-01-02", "\x00\"\\\n\u2028😀\ufffd", fmt.Sprint(g.long()))
}

func (g *generator) bytes(size int) []byte {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(g.Uint32())
	}

	return data
}

// avroType is a schema with a function that writes a random value, independently of the encoder.
type avroType struct {
	kind, text string
	value      func() []byte
}

func varint(value int64) []byte     { return binary.AppendVarint(nil, value) }
func withLength(data []byte) []byte { return append(varint(int64(len(data))), data...) }

func (g *generator) avroScalar() avroType {
	g.names++
	name := fmt.Sprint("N", g.names)
	fixed := `{"type":"fixed","name":"` + name + `","size":16`
	integer := func() []byte { return varint(int64(int32(g.long()))) }
	long := func() []byte { return varint(g.long()) }
	instant := pick(g, "", "local-") + "timestamp-" + pick(g, "millis", "micros", "nanos")

	return pick(g,
		avroType{"null", `"null"`, func() []byte { return nil }},
		avroType{"boolean", `"boolean"`, func() []byte { return []byte{byte(g.IntN(2))} }},
		avroType{"int", `"int"`, integer},
		avroType{"int", logical("int", "date"), integer},
		avroType{"int", logical("int", "time-millis"), func() []byte { return varint(g.Int64N(86_400e3)) }},
		avroType{"long", `"long"`, long},
		avroType{"long", logical("long", instant), long},
		avroType{"long", logical("long", "time-micros"), func() []byte { return varint(g.Int64N(86_400e6)) }},
		avroType{"float", `"float"`, func() []byte {
			return binary.LittleEndian.AppendUint32(nil, math.Float32bits(float32(g.double())))
		}},
		avroType{"double", `"double"`, func() []byte {
			return binary.LittleEndian.AppendUint64(nil, math.Float64bits(g.double()))
		}},
		avroType{"string", `"string"`, func() []byte { return withLength([]byte(g.text())) }},
		avroType{"bytes", `"bytes"`, func() []byte { return withLength(g.bytes(g.IntN(5))) }},
		avroType{"bytes", decimalOf("400", fmt.Sprint(g.IntN(30))), func() []byte {
			// The first byte keeps the length minimal.
			return withLength(append([]byte{byte(1 + g.IntN(254))}, g.bytes(pick(g, 0, 9, 127, 128))...))
		}},
		avroType{name, fixed + pick(g, `}`, `,"logicalType":"uuid"}`, `,"logicalType":"decimal","precision":39}`),
			func() []byte { return append(bytes.Repeat([]byte{pick[byte](g, 0, 0xff)}, 8), g.bytes(8)...) }},
		avroType{name, `{"type":"enum","name":"` + name + `","symbols":["A","B"]}`,
			func() []byte { return varint(g.Int64N(2)) }},
	)
}

func (g *generator) avro(depth int) avroType {
	switch choice := g.IntN(6); {
	case depth == 0 || choice == 0:
		return g.avroScalar()
	case choice == 1:
		return g.avroCollection(pick(g, "array", "map"), g.avro(depth-1))
	case choice <= 3:
		return g.avroRecord(depth)
	}

	var branches []avroType
	var texts []string
	seen := map[string]bool{"union": true}
	for count := 1 + g.IntN(4); len(branches) < count; {
		if branch := g.avro(depth - 1); !seen[branch.kind] {
			seen[branch.kind] = true
			branches, texts = append(branches, branch), append(texts, branch.text)
		}
	}

	return avroType{"union", "[" + strings.Join(texts, ",") + "]", func() []byte {
		index := g.IntN(len(branches))
		return append(varint(int64(index)), branches[index].value()...)
	}}
}

func (g *generator) avroCollection(kind string, element avroType) avroType {
	attribute := map[string]string{"array": "items", "map": "values"}[kind]
	return avroType{kind, fmt.Sprintf(`{"type":%q,%q:%s}`, kind, attribute, element.text), func() (data []byte) {
		count := g.Int64N(3)
		if count > 0 {
			data = varint(count)
		}

		for i := range count {
			if kind == "map" {
				data = append(data, withLength(fmt.Append(nil, "f", count-i))...)
			}
			data = append(data, element.value()...)
		}

		return append(data, 0)
	}}
}

func (g *generator) avroRecord(depth int) avroType {
	var fields []avroType
	var texts []string
	for i := range g.IntN(4) {
		fields = append(fields, g.avro(depth-1))
		texts = append(texts, fmt.Sprintf(`{"name":"f%d","type":%s}`, i+1, fields[i].text))
	}

	g.names++
	name := fmt.Sprint("a.N", g.names)
	text := fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(texts, ","))
	return avroType{name, text, func() (data []byte) {
		for _, field := range fields {
			data = append(data, field.value()...)
		}

		return data
	}}
}

// The typed JSON must give the same bytes. The plain JSON must too, except that it does not show
// the type of a number in a union, and that a value which fits several other branches is refused.
func TestAvroRoundTripKeepsValues(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	outcomes := map[string]int{}
	for range testkit.ShortOrFull(5_000, 50_000) {
		generated := g.avroRecord(4)
		parsed, payload := mustParse(t, schema.Avro, generated.text), generated.value()
		encode := mustEncoder(t, parsed, "")

		typed, err := parsed.(schema.Typed).DecodeTyped(payload)
		testkit.Must(t, err)
		got, err := encode(typed)
		if err != nil || !bytes.Equal(got, payload) {
			t.Fatalf("encode(%s) = %x, %v, want %x\nschema: %s", typed, got, err, payload, generated.text)
		}

		plain, err := parsed.Decode(payload)
		testkit.Must(t, err)
		got, err = encode(plain)
		switch {
		case err != nil && strings.Contains(err.Error(), "fits both"):
			outcomes["refused"]++
		case err == nil && bytes.Equal(got, payload):
			outcomes["same bytes"]++
		case err == nil && equalExceptNumberTypes(t, parsed, got, payload):
			outcomes["other number type"]++
		default:
			t.Fatalf("encode(%s) = %x, %v, want %x\nschema: %s", plain, got, err, payload, generated.text)
		}
	}

	if len(outcomes) != 3 || outcomes["same bytes"] < 5*outcomes["refused"] {
		t.Errorf("outcomes = %v, want all three, and mostly the same bytes", outcomes)
	}
}

func equalExceptNumberTypes(t *testing.T, parsed schema.Parsed, a, b []byte) bool {
	eraser := strings.NewReplacer(`{"int":`, `{#`, `{"long":`, `{#`, `{"float":`, `{#`, `{"double":`, `{#`)
	show := func(payload []byte) string {
		typed, err := parsed.(schema.Typed).DecodeTyped(payload)
		testkit.Must(t, err)
		return eraser.Replace(string(typed))
	}

	return show(a) == show(b)
}

const allTypesProto = `import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
	import "google/protobuf/struct.proto";
	enum E { A = 0; B = -1; }
	message M {
		§ double f1 = 1; § float f2 = 2; § int32 f3 = 3; § int64 f4 = 4; § uint32 f5 = 5; § uint64 f6 = 6;
		§ sint32 f7 = 7; § sint64 f8 = 8; § fixed32 f9 = 9; § fixed64 f10 = 10; § sfixed32 f11 = 11;
		§ sfixed64 f12 = 12; § bool f13 = 13; § string f14 = 14; § bytes f15 = 15; § E f16 = 16; § M f17 = 17;
		§ google.protobuf.Timestamp f18 = 18; § google.protobuf.Int64Value f19 = 19;
		§ google.protobuf.DoubleValue f20 = 20; § google.protobuf.NullValue f21 = 21;
		map<string, M> f22 = 22; map<sint64, bytes> f23 = 23; map<bool, E> f24 = 24; map<fixed32, float> f25 = 25;
		oneof o { int32 f26 = 26; M f27 = 27; }
	}`

func (g *generator) fill(message protoreflect.Message, depth int) {
	fields := message.Descriptor().Fields()
	if message.Descriptor().Name() == "Timestamp" {
		message.Set(fields.Get(0), protoreflect.ValueOf(g.Int64N(1<<36)-1<<35))
		message.Set(fields.Get(1), protoreflect.ValueOf(g.Int32N(1e9)))
		return
	}

	for range depth * 4 {
		switch field := fields.Get(g.IntN(fields.Len())); {
		case field.IsMap():
			key := g.protobufValue(field.MapKey(), depth).MapKey()
			message.Mutable(field).Map().Set(key, g.protobufValue(field.MapValue(), depth))
		case field.IsList():
			message.Mutable(field).List().Append(g.protobufValue(field, depth))
		default:
			message.Set(field, g.protobufValue(field, depth))
		}
	}
}

func (g *generator) protobufValue(field protoreflect.FieldDescriptor, depth int) protoreflect.Value {
	if field.Message() != nil {
		message := dynamicpb.NewMessage(field.Message())
		g.fill(message, depth-1)
		return protoreflect.ValueOf(message)
	}
	if enum := field.Enum(); enum != nil {
		number := enum.Values().Get(g.IntN(enum.Values().Len())).Number()
		if !enum.IsClosed() {
			number = pick(g, number, 7)
		}

		return protoreflect.ValueOf(number)
	}

	return protoreflect.ValueOf(map[string]any{
		"double": g.double(), "float": float32(g.double()), "bool": g.IntN(2) == 0, "string": g.text(),
		"bytes": g.bytes(g.IntN(5)), "int32": int32(g.long()), "int64": g.long(), "uint32": uint32(g.long()),
		"uint64": uint64(g.long()),
	}[strings.NewReplacer("sint", "int", "sfixed", "int", "fixed", "uint").Replace(field.Kind().String())])
}

// Go's Protobuf runtime writes the original, and reads the result.
func TestProtobufRoundTripKeepsValues(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	for _, variant := range [][2]string{
		{proto3, ""}, {proto3, "optional"}, {proto3, "repeated"}, {"", "optional"}, {"", "repeated"},
	} {
		parsed := mustParse(t, schema.Protobuf, variant[0]+strings.ReplaceAll(allTypesProto, "§", variant[1]))
		descriptor, encode := firstMessage(t, parsed), mustEncoder(t, parsed, "")

		for range testkit.ShortOrFull(300, 3_000) {
			want, got := dynamicpb.NewMessage(descriptor), dynamicpb.NewMessage(descriptor)
			g.fill(want, 3)
			payload, err := proto.MarshalOptions{}.MarshalAppend([]byte{0}, want)
			testkit.Must(t, err)

			text, err := parsed.Decode(payload)
			testkit.Must(t, err)
			encoded, err := encode(text)
			if err == nil {
				err = proto.Unmarshal(encoded[1:], got)
			}
			if err != nil || !proto.Equal(got, want) || len(encoded) != len(payload) {
				t.Fatalf("encode(%s) = %x, %v, want the message in %x", text, encoded, err, payload)
			}
		}
	}
}

func firstMessage(t *testing.T, parsed schema.Parsed) protoreflect.MessageDescriptor {
	serialized, err := parsed.Serialized()
	testkit.Must(t, err)
	data, err := base64.StdEncoding.DecodeString(serialized)
	testkit.Must(t, err)

	var file descriptorpb.FileDescriptorProto
	testkit.Must(t, proto.Unmarshal(data, &file))
	linked, err := protodesc.NewFile(&file, protoregistry.GlobalFiles)
	testkit.Must(t, err)
	return linked.Messages().Get(0)
}

func TestDecimalRoundTripKeepsScale(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	parsed := mustParse(t, schema.Protobuf, moneyProto)
	encode := mustEncoder(t, parsed, "")
	for range 1000 {
		unscaled := new(big.Int).Lsh(big.NewInt(g.long()), uint(g.IntN(100)))
		scale := g.IntN(60) - 30
		payload, err := encode(fmt.Appendf(nil, `{"d":%de%d}`, unscaled, -scale))
		testkit.Must(t, err)

		for _, decode := range []func([]byte) ([]byte, error){parsed.Decode, parsed.(schema.Typed).DecodeTyped} {
			text, err := decode(payload)
			testkit.Must(t, err)
			got, err := encode(text)
			if err != nil || !bytes.Equal(got, payload) {
				t.Fatalf("encode(%s) = %x, %v, want %x", text, got, err, payload)
			}
		}
	}
}
