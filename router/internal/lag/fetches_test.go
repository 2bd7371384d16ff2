package lag

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestWhoFetchesIsKnownForAWhile(t *testing.T) {
	var f fetches
	now := time.Now()
	program := Fetcher{Client: "program", Host: "here", Conn: "1"}
	asked := Fetcher{Member: "program-1", Client: "program", Host: "here"}
	if _, ok := f.of(asked, now); ok {
		t.Error("nobody has fetched")
	}
	f.note(program, 5, now)
	f.note(program, 9, now)
	other := program
	other.Conn = "2"
	f.note(other, 7, now.Add(time.Second)) // the same program, or one that can't be told apart
	f.note(Fetcher{Member: "another"}, 1, now)
	if l, ok := f.of(asked, now); !ok || l.first != 5 || l.next != 7 || !l.at.Equal(now.Add(time.Second)) {
		t.Errorf("%+v, %v", l, ok)
	}
	f.note(program, 2, now.Add(2*time.Second)) // it begins anew
	if l, _ := f.of(asked, now); l.first != 2 {
		t.Errorf("%+v", l)
	}
	for i := range raftcore.Offset(2 * fetchersMax) {
		f.note(Fetcher{Member: strings.Repeat("m", int(i)+1)}, i, now.Add(time.Minute))
	}
	if len(f.all) != fetchersMax {
		t.Errorf("%d are known", len(f.all))
	}
	if _, ok := f.of(Fetcher{Member: "m"}, now.Add(time.Minute+fetcherForgets+1)); ok || f.all != nil {
		t.Errorf("after a while %d are known", len(f.all))
	}
}
