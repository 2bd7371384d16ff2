package node

import (
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
)

// storeSchema appends version 1 of a subject, as another registry or an earlier release would.
func (f *registryFixture) storeSchema(subject string, id int, fields string, headers ...client.Header) {
	f.t.Helper()
	_, err := f.admin.AppendOnce(f.t.Context(), registry.Topic, 0, client.Record{
		Key: fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%q,"version":1,"magic":1}`, subject),
		Value: fmt.Appendf(nil, `{"subject":%q,"version":1,"id":%d,%s}`, subject, id,
			registryScriptMacros.Replace(fields)),
		Headers: headers,
	})
	must(f.t, err)
}

func (f *registryFixture) wantNoHealthNote() {
	f.t.Helper()
	health, err := f.admin.ClusterHealth(f.t.Context())
	if err != nil || strings.Contains(fmt.Sprint(health.GetNotes()), "schema") {
		f.t.Errorf("ClusterHealth = %v, %v, want no note about schemas", health, err)
	}
}

func TestRegistryWithDuplicateID(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		c := f.through(1)
		c.run(`POST /subjects/first/versions {$int} => 200 {"id":1}`)
		f.storeSchema("orders", 11, "$long")
		f.storeSchema("clicks", 11, "$string")
		f.storeSchema("spelled", 1, `"schema":"{\"type\":\"int\"}"`)

		f.wantHealthyWithNote("IDs 11 belong to several schemas")
		ctx := access.ContextWithCaller(t.Context(), access.Caller{Node: 1})
		_, err := f.Nodes[1].schemaRegistry.Encode(ctx, &registry.Version{ID: 11, Subject: "orders"}, "", []byte("1"))
		if !strings.Contains(fmt.Sprint(err), "register the schema again") {
			t.Errorf("Encode with the duplicate ID = %v, want a refusal", err)
		}

		c.run(
			`GET /schemas/ids/11?subject=orders => 200 {$long}`,
			`GET /schemas/ids/11 => 200 {$string}`,
			`POST /subjects/spelled {$int} => 200 "id":1,`,
			`POST /subjects/clicks {$string} => 200 "id":11`,
			`POST /subjects/orders {$long} => 404 register the schema again`,
			`POST /subjects/other/versions {$string} => 200 {"id":12}`,

			// These follow the health note.
			`GET /schemas/ids/11/versions => 200 orders`,
			`POST /subjects/orders/versions {$long} => 200 {"id":13}`,
			`POST /subjects/clicks/versions {$string} => 200 {"id":12}`,
			`POST /subjects/orders {$long} => 200 "id":13`,
			`DELETE /subjects/orders/versions/1 => 200 1`,
			`DELETE /subjects/clicks/versions/1 => 200 1`,
			`GET /schemas/ids/11?subject=orders => 200 {$long}`)
		f.wantNoHealthNote()
	})
}

func TestRegistryAllowsOnlyInheritedFaults(t *testing.T) {
	avro := func(fields string) string {
		return fmt.Sprintf(`"schema":%q`, `{"type":"record","name":"R","fields":[`+fields+`]}`)
	}
	object := func(properties string) string {
		return fmt.Sprintf(`"schemaType":"JSON","schema":%q`, `{"properties":{`+properties+`}}`)
	}
	const badDefault, badName = `{"name":"a","type":"int","default":"x"}`, `{"name":"my-col","type":"int"}`
	const badKeyword, badPattern = `"a":{"minimum":"1"}`, `"b":{"pattern":"("}`

	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		c := f.through(1)
		c.run(`PUT /config {"compatibility":"NONE"} => 200 NONE`)
		f.storeSchema("avro", 7, avro(badDefault))
		f.storeSchema("json", 8, object(badKeyword))

		c.run(
			`POST /subjects/avro/versions {`+avro(badName)+`} => 422 my-col`,
			`POST /subjects/avro/versions {`+avro(badDefault+","+badName)+`} => 422 my-col`,
			`POST /subjects/avro/versions {`+avro(badDefault+`,{"name":"b","type":"int"}`)+`} => 200 {"id":9}`,
			`POST /subjects/json/versions {`+object(badKeyword+","+badPattern)+`} => 422 regular expression`,
			`POST /subjects/json/versions {`+object(badKeyword+`,"b":{}`)+`} => 200 {"id":10}`)
	})
}

func TestRegistryImportsProtobufNumbering(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		c := f.through(1)
		c.run(`PUT /mode {"mode":"IMPORT"} => 200 IMPORT`,
			`POST /subjects/a/versions {$file,"id":1,"version":1,"countsMapEntries":true} => 200 {"id":1}`,
			`POST /subjects/b/versions {$file,"id":2,"version":1} => 200 {"id":2}`,
			`POST /subjects/c/versions {$java,"id":3,"version":1} => 200 {"id":3}`,
			`GET /subjects/c/versions/1 => 200 {"id":3,"schema":"syntax = 'proto3'; message M { repeated .M.XEntry`,
			`GET /subjects/c/versions/1?deleted=true => 200 map_entry`)

		for id, want := range map[int]string{1: "XEntry A", 2: "A XEntry"} {
			if got := c.nestedMessages(id); got != want {
				t.Errorf("nested messages of schema %d = %s, want %s", id, got, want)
			}
		}
	})
}

func TestRegistryKeepsNumberingOfEarlierRelease(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		c := f.through(1)
		c.run(`POST /subjects/first/versions {$int} => 200 {"id":1}`)
		oldHash := client.Header{Key: "multiraftd.normal.2", Value: []byte(strings.Repeat("0", 64))}
		f.storeSchema("old", 7, "$file", oldHash)
		f.storeSchema("confluent", 8, "$file")

		f.wantHealthyWithNote("IDs 7, 8 are ambiguous")
		c.run(
			`GET /schemas/ids/7 => 200 int32> x = 1; message A {} }`,
			`POST /subjects/old/versions {$python} => 200 {"id":7}`,
			`POST /subjects/old {$python} => 200 "id":7`,
			`POST /subjects/old {$file} => 200 "id":7`,
			`POST /subjects/old {$java} => 200 "id":7`,
			`POST /subjects/old/versions {$java} => 200 {"id":9}`,
			`POST /subjects/old {$java} => 200 "id":9`,
			`POST /subjects/new/versions {$file} => 200 {"id":8}`,
			`POST /subjects/confluent {$python} => 200 "id":8`,
			`DELETE /subjects/confluent => 200 1`,
			`DELETE /subjects/old/versions/1 => 200 1`)
		f.wantNoHealthNote()

		for id, want := range map[int]string{7: "XEntry A", 8: "A XEntry"} {
			if got := c.nestedMessages(id); got != want {
				t.Errorf("nested messages of schema %d = %s, want %s", id, got, want)
			}
		}
	})
}

// nestedMessages lists those of the first message in the served descriptor.
func (c registryClient) nestedMessages(id int) string {
	resp, err := c.http.Get(fmt.Sprint(c.urls[0], "/schemas/ids/", id, "/schema?format=serialized"))
	must(c.t, err)
	defer resp.Body.Close()

	data, err := io.ReadAll(base64.NewDecoder(base64.StdEncoding, resp.Body))
	must(c.t, err)
	var file descriptorpb.FileDescriptorProto
	must(c.t, proto.Unmarshal(data, &file))

	var names []string
	for _, m := range file.GetMessageType()[0].GetNestedType() {
		names = append(names, m.GetName())
	}
	return strings.Join(names, " ")
}

func TestRegistryDoesNotInheritMalformedMetadata(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		c := f.through(1)
		c.run(`POST /subjects/first/versions {$string} => 200 {"id":1}`)
		f.storeSchema("a", 2, `$int,"metadata":{"tags":["pii"]}`)
		c.run(`POST /subjects/a/versions {$long} => 200 {"id":3}`, `GET /schemas/ids/3 => 200 {$long}`,
			`PUT /mode?force=true {"mode":"IMPORT"} => 200 IMPORT`)
		f.wantHealthyWithNote("mrctl schema mode READWRITE")
	})
}
