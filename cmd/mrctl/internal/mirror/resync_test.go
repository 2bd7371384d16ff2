package mirror

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror"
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

func TestPendingFileIsFoundWithAnotherSavePath(t *testing.T) {
	dir := t.TempDir()
	want := &mirror.PendingOffsets{ClusterID: "c", Offsets: []mirror.PendingOffset{{Group: "billing", Offset: 7}}}
	testkit.Must(t, newPendingFile("orders", filepath.Join(dir, "first.jsonl")).Store(want))

	second := newPendingFile("orders", filepath.Join(dir, "second.jsonl"))
	if got, err := second.Load(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Load() = %+v, %v, want %+v", got, err, want)
	}

	testkit.Must(t, second.Clear())
	testkit.Must(t, second.Clear())
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files after Clear() = %v, %v, want none", left, err)
	}
}
