package main

import (
	"strings"
	"testing"
)

const paymentSchema = `{"type":"record","name":"P","fields":[{"name":"at","type":
	{"type":"int","logicalType":"time-millis"}}]}`

// wantAppend is like want for "mrctl produce t" with flags and an input.
func (f *schemaFixture) wantAppend(flags, stdin string, code int, text string) {
	f.Helper()
	r := f.runAs("", "", stdin, append(strings.Fields("produce t "+flags), "--registry", f.url)...)
	if r.exitCode != code || !strings.Contains(r.stderr, text) {
		f.Errorf("mrctl produce t %s with %q = %+v, want exit code %d and %q", flags, stdin, r, code, text)
	}
}

func (f *schemaFixture) wantRecords(flags, want string) {
	f.Helper()
	r := f.runAs("", "", "", append(strings.Fields("read t --decode "+flags), "--registry", f.url)...)
	if r.stdout != want {
		f.Errorf("mrctl consume t --decode %s = %+v, want %q", flags, r, want)
	}
}

func TestAppendEncodesValues(t *testing.T) {
	f := startSchemaFixture(t)
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.wantAppend("--encode", `{"at":1}`, 1, `subject "t-value" not found`)
	f.want("schema register t-value "+f.writeFile("p.avsc", paymentSchema), 0, "ID 1")

	f.wantAppend("--encode", "\ufeff{\"at\":1}\r\n\r\n{\"at\":\"00:00:02\"}\r\n", 0, "appended 2 records")
	f.wantAppend("--encode", "{\"at\":3}\n{\"at\":true}\n{\"at\":5}\n", 1,
		`line 2: cannot encode the value: field "at": got true`)
	f.wantAppend("--encode --at 3", "{\"at\":6}\n{}\n", 1, `line 2: cannot encode the value: field "at"`)
	f.wantAppend("--encode --at 3", "{\"at\":7}\n{\"at\":8}\n", 0, "appended 2 records")
	f.wantAppend("--encode", "{\n\"at\":9}\n", 1, "jq -c")

	f.wantRecords("", "{\"at\":1}\n{\"at\":2000}\n{\"at\":3}\n{\"at\":7}\n{\"at\":8}\n")
	f.wantRecords("--typed --max 1", "{\"at\":\"00:00:00.001\"}\n")

	f.url = "https://" + f.httpAddr
	f.wantAppend("--encode", `{"at":1}`, 4, "cannot reach")
}

func TestAppendEncodeFlags(t *testing.T) {
	f := startSchemaFixture(t)
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.registerSamples()
	f.want("schema register t-key "+f.writeFile("k.avsc", `"string"`), 0, "ID 5")
	f.want("schema register two "+f.writeFile("two.proto", `message A {} message B { optional bool b = 1; }`), 0, "")

	for flags, want := range map[string]string{
		"": "--registry requires", "--encode-key": "requires --key",
		"--encode --key-subject n":    "requires --encode-key",
		"--encode --schema-version 0": "at least 1", "--encode-key --key k": "cannot encode --key",
	} {
		f.wantAppend(flags, "", 2, want)
	}

	f.wantAppend("--encode --subject n --schema-version 1", "4294967296", 1, "32-bit")
	f.wantAppend("--encode --subject two --message C", "{}", 1, "declares no message")
	f.wantAppend("--encode --subject n --key-separator :", "k:", 1, "--tombstone")

	f.wantAppend("--encode --subject n --key k", "4294967296", 0, "")
	f.wantAppend("--encode --subject two --message B", `{"b":true}`, 0, "")
	f.wantAppend(`--encode --subject a --encode-key --key-separator \t --tombstone`,
		"\"x\"\t{\"m\":{\"n\":1}}\n\"y\"\t\n\t{}\n", 0, "")
	f.wantRecords("--print key,value", "k\t4294967296\n\t{\"b\":true}\n\"x\"\t{\"m\":{\"n\":1}}\n\"y\"\t\n\t{}\n")
	f.want("read t --decode -o json", 0, `"value":null`)

	f.call("PUT", "/mode/ruled", `{"mode":"IMPORT"}`)
	f.call("POST", "/subjects/ruled/versions", `{"schema":"\"null\"","id":99,"ruleSet":{"domainRules":[{"name":"e"}]}}`)
	f.wantAppend("--encode --subject ruled", "null", 1, "rule set")
}
