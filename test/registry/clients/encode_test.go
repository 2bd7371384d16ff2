package clients

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const priceProto = `syntax = "proto3"; package shop; import "confluent/type/decimal.proto";
	message Price { confluent.type.Decimal amount = 1; }`

// Python's driver returns a decimal, a time, a UUID or bytes as the text of its Python value.
func TestPythonReadsEncodedRecords(t *testing.T) {
	c := startCluster(t, false)
	python := c.startDrivers(t, "python")[0]

	for i, test := range []struct {
		schema               schema
		imported             format
		message, input, want string
	}{
		{
			schema: readSchema(t, "AVRO", "payment.avsc"),
			input: `{"amount":-12.5,"fee":0.001,"id":"123e4567-e89b-12d3-a456-426614174000","day":"1969-07-20",` +
				`"opens":"08:30:00.25","closes":61200000001,"paidAt":"2026-01-31T13:00:00.000001+01:00",` +
				`"localAt":"2026-01-31T12:00:00.5","token":"AP8=","rates":{"a":1.5},"note":{"string":"é"}}`,
			want: `{"amount":"-12.50","fee":"0.001","id":"123e4567-e89b-12d3-a456-426614174000","day":"1969-07-20",
				"opens":"08:30:00.250000","closes":"17:00:00.000001","paidAt":"2026-01-31 12:00:00.000001+00:00",
				"localAt":"2026-01-31 12:00:00.500000","token":"b'\\x00\\xff'","rates":{"a":1.5},"note":"é",
				"state":"NEW"}`,
		},
		{
			schema: readSchema(t, "PROTOBUF", "event.proto"), message: "shop.Event",
			input: `{"sources":{"a":{"host_name":"h"}},"extra_data":{"n":[1.5,null]},"level":"LOW",` +
				`"expired_at":"2026-01-31T13:00:00.5+01:00"}`,
			want: `{"sources":{"a":{"hostName":"h"}},"extraData":{"n":[1.5,null]},"level":"LOW",
				"expiredAt":"2026-01-31T12:00:00.500Z"}`,
		},
		{schema: readSchema(t, "PROTOBUF", "event.proto"), message: "shop.Event.Source", input: `{"hostName":"h"}`},
		{
			schema: schema{Type: "PROTOBUF", Text: priceProto}, message: "shop.Price",
			input: `{"amount":-12345678901234567890.50}`, want: `"-12345678901234567890.50"`,
		},
		{schema: readSchema(t, "AVRO", "order.avsc"), imported: formats[0]},
		{schema: readSchema(t, "PROTOBUF", "order.proto"), imported: formats[1], message: "shop.Order"},
		{schema: readSchema(t, "JSON", "order.json"), imported: formats[2]},
	} {
		t.Run(fmt.Sprint(i, "/", test.schema.Type), func(t *testing.T) {
			r := request{Topic: fmt.Sprint("encoded", i), Schema: test.schema, Message: test.message}
			if f := test.imported; f.name != "" {
				customer := "customer" + f.extension
				c.register(t, customer, readSchema(t, f.name, customer))
				r.Schema.References = []reference{{f.referenceName, customer, 1}}
				test.input = `{"item":"tea","customer":{"name":"Ada"}}`
			}

			c.register(t, r.Topic+"-value", r.Schema)
			r.Data = c.encode(t, r, test.input)
			testkit.Must(t, json.Unmarshal([]byte(cmp.Or(test.want, test.input)), &r.Value))
			python.checkValue(t, "deserialize", c.url(1), r)
		})
	}
}

// encode produces one record with mrctl, and returns the stored value.
func (c *cluster) encode(t *testing.T, r request, input string) []byte {
	c.mrctl(t, "topic", "create", r.Topic, "--partitions", "1")
	produce := c.MrctlCommand(testkit.Context(t),
		"produce", r.Topic, "--encode", "--message", r.Message, "--registry", c.url(0))
	produce.Stdin = strings.NewReader(input)
	run(t, produce)

	output, err := c.MrctlCommand(testkit.Context(t), "read", r.Topic).Output()
	testkit.Must(t, err)
	return bytes.TrimSuffix(output, []byte("\n"))
}
