package mirror

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var skipCommandPattern = regexp.MustCompile(`mrctl (mirror skip \S+ --source) FILE`)

// TestSkipUnblocksPromotion runs the printed command for a record above the record limit, and for a
// batch above the limit of a response.
func TestSkipUnblocksPromotion(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t), smallMemoryFlag)
	f.source.CreateTopic(t, "orders", 1, harness.Settings{"max.message.bytes": "90000000"})
	producer := f.source.newProducer(t, "orders", kgo.ProducerBatchMaxBytes(80<<20), kgo.ManualFlushing())
	var result kgo.FirstErrPromise
	largeBatch := make([]*kgo.Record, 2000)
	for i := range largeBatch {
		largeBatch[i] = kgo.SliceRecord(make([]byte, 36<<10))
	}
	for _, batch := range [][]*kgo.Record{
		keyed("a"), {kgo.SliceRecord(make([]byte, 10<<20))}, keyed("b"), largeBatch, keyed("c"),
	} {
		for _, r := range batch {
			producer.Produce(t.Context(), r, result.Promise())
		}
		testkit.Must(t, errors.Join(producer.Flush(testkit.Context(t)), result.Err()))
	}
	f.source.commit(t, "", "orders", 0, 1) // must not block the promotion

	out, err := f.tryMrctl(t, "mirror", "check", "--source", sourceFile)
	if err == nil || !strings.Contains(out, "offset 1") {
		t.Errorf("mirror check = %v, want a problem at offset 1:\n%s", err, out)
	}

	f.startCopier(t)
	f.waitForState(t, "orders", "following")
	for _, want := range []string{"skipped offsets 1 to 1", "skipped offsets 3 to 2002"} {
		out, err := f.tryMrctl(t, "mirror", "promote", "--source", sourceFile, "--all", "--quiet", "1s")
		match := skipCommandPattern.FindStringSubmatch(out)
		if err == nil || match == nil {
			t.Fatalf("mirror promote = %v, want a failure that suggests mirror skip:\n%s", err, out)
		}

		args := append(strings.Fields(match[1]), sourceFile)
		if out, err := f.tryMrctl(t, args...); err == nil || !strings.Contains(out, "add --yes") {
			t.Errorf("mirror skip without --yes = %v, want no change:\n%s", err, out)
		}
		if out := f.mrctl(t, append(args, "--yes")...); !strings.Contains(out, want) {
			t.Fatalf("mirror skip printed %q, want %q", out, want)
		}
	}

	f.promote(t, "orders", "--quiet", "1s")
	checkEqual(t, "values", valuesOf(f.target.read(t, "orders")), []string{"a", "b", "c"})
}
