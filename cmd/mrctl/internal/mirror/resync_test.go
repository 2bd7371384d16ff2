package mirror

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestRecordFileNeverReplacesFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "saved.jsonl")
	first, second := recordFile{path: path}, recordFile{path: path}
	testkit.Must(t, first.choosePath("orders"))
	testkit.Must(t, second.choosePath("orders"))
	testkit.Must(t, first.write(1, &client.Record{Offset: 7, Value: []byte{0xff}}))
	testkit.Must(t, first.close())

	if second.choosePath("orders") == nil || second.write(0, &client.Record{}) == nil {
		t.Error("a second recordFile accepts the path of an existing file")
	}
	testkit.Must(t, second.remove())

	const want = `{"partition":1,"offset":7,"timestamp_ms":0,"key":null,"value_base64":"/w=="}` + "\n"
	if got, err := os.ReadFile(path); string(got) != want {
		t.Errorf("ReadFile() = %s, %v, want %s", got, err, want)
	}
}
