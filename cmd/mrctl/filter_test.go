package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestConsumeFiltersRecords(t *testing.T) {
	f := startSchemaFixture(t)
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.want("schema register t-value "+f.writeFile("p.avsc", paymentSchema), 0, "ID 1")
	f.wantAppend("--encode --key a", "{\"at\":1000}\n{\"at\":2000}\n", 0, "")
	f.runAs("", "", "text\n{\"at\": \"00:00:02.000\"}\nmore\n", "produce", "t", "--key", "b", "--header", "h=v",
		"--input", "bytes")

	added := strings.Replace(paymentSchema, "[", `[{"name":"added","type":["null","int"],"default":null},`, 1)
	f.want("schema register t-value "+f.writeFile("added.avsc", added), 0, "ID 2")

	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer refusing.Close()

	for _, test := range []struct {
		filter, flags  string
		code           int
		stdout, stderr string
	}{
		{`.value.at | startswith("00:00:02")`, "", 1, "1\n3\n", "did not apply to 2 records"},
		{`.value.at? | startswith("00:00:02")`, "", 0, "1\n3\n", ""},
		{`(.value | type) == "object" and (.value.at | startswith("00:00:02"))`, "", 0, "1\n3\n", ""},
		{`.headers.h | test("v")`, "", 0, "2\n3\n4\n", ""},
		{`.headers.h | startswith("v")`, "", 0, "2\n3\n4\n", ""},
		{`.headers.none[] == 1`, "", 0, "", ""},
		{`.headers.h == "v"`, "--max 2", 0, "2\n3\n", ""},
		{`.key == "b"`, "--max 1 --follow", 0, "2\n", ""},
		{`.key == 1`, "", 1, "", "comparison .key == 1 fits no record"},
		{`.key != 1`, "--max 1", 0, "0\n", ""},
		{`.key != 1`, "--follow", 1, "", "comparison .key != 1 fits no record"},
		{`.value.ta != 1`, "", 1, "", `field "ta" fits no record`},
		{`.value.ta != 1`, "--max 1 --follow", 1, "", `field "ta" fits no record`},
		{`.value.added == null`, "--max 1", 0, "0\n", ""},
		{`.at == 1`, "", 2, "", `position 1: a record has no field "at"`},
		{`.key`, "--group g", 2, "", "--group and --filter"},
		{`.value.at`, "--registry " + refusing.URL, 1, "", "offset 0: cannot decode"},
	} {
		args := append([]string{"consume", "t", "--print", "offset", "--filter", test.filter},
			strings.Fields(test.flags)...)
		r := f.runAs("", "", "", args...)
		if r.exitCode != test.code || r.stdout != test.stdout || !strings.Contains(r.stderr, test.stderr) {
			t.Errorf("mrctl %q = %+v, want %+v", args, r, test)
		}
	}
}

func TestFilterFindsRecordsOfAnotherSchema(t *testing.T) {
	f := startSchemaFixture(t)
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.runAs("", "", "", "topic", "create", "copy", "--partitions", "1")
	f.want("schema register t-value "+f.writeFile("p.avsc", paymentSchema), 0, "ID 1")
	f.wantAppend("--encode", `{"at":1000}`, 0, "")

	// The key is a 64-bit number whose first bytes look like the schema ID 9.
	f.runAs("", "", "\x00\x00\x00\x00\x09\x01\x02\x03={\"legacy\":1}\n", "produce", "t", "--key-separator", "=",
		"--input", "bytes")

	f.want("consume t --filter .value.legacy==1", 0, `{"legacy":1}`)
	f.want("copy t copy --filter .value.legacy==1", 0, "copied 1 record")
	f.want("consume t --filter .value.lgeacy==1", 1, `field "lgeacy" fits no record`)
	f.want(`consume t --filter ..=="none"`, 0, "")
	f.want("consume t --decode -o json", 0, "legacy")
}

func TestSchemaValidationMessages(t *testing.T) {
	f := startSchemaFixture(t)
	r := f.runAs("", "", "", "topic", "create", "t", "--partitions", "1", "--config",
		"confluent.value.schema.validation=true")
	if r.exitCode != 0 || !strings.Contains(r.stderr, "subject t-value does not exist") {
		t.Errorf("mrctl topic create = %+v, want a warning about the subject", r)
	}

	f.want("schema register t-value "+f.writeFile("p.avsc", paymentSchema), 0, "ID 1")
	f.wantAppend("--encode", `{"at":1}`, 0, "appended 1 records")
	r = f.runAs("", "", "hello\n", "produce", "t", "--input", "bytes")
	if r.exitCode != 1 || !strings.Contains(r.stderr,
		"requires a value of subject t-value (INVALID_BATCH); use --encode") {
		t.Errorf("mrctl produce = %+v, want a rejection that names --encode", r)
	}

	r = f.runAs("", "", "", "topic", "alter", "t", "--config", "confluent.key.schema.validation=true")
	if strings.Count(r.stderr, "does not exist") != 1 || !strings.Contains(r.stderr, "subject t-key") {
		t.Errorf("mrctl topic alter = %+v, want a warning about only the key's subject", r)
	}
}
