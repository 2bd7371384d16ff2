package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/mirror/clusters"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCheckSeparatesProblemsFromNotes(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		check := func(problems, notes int, patterns ...string) *CheckResult {
			t.Helper()
			include, err := clusters.CompilePatterns(patterns)
			testkit.Must(t, err)

			r, err := Check(t.Context(), here.withSource(old), CheckConfig{Topics: clusters.Filter{Include: include}})
			if err != nil || len(r.Problems) != problems || len(r.Notes) != notes {
				t.Fatalf("Check() = %+v, %v, want %d problems and %d notes", r, err, problems, notes)
			}
			return r
		}

		old.Produce("orders", "a")
		check(0, 0)

		here.createTopic("orders", 1)
		wantFinding(t, check(1, 0).Problems, "already has a topic")
		wantFinding(t, check(0, 1, "other").Notes, "no topic is selected")

		old.beginTransaction("orders", "open")
		wantFinding(t, check(1, 1).Notes, "open transaction")
	})
}

func TestCheckReviewsSettings(t *testing.T) {
	cluster := &multiraftv1.ListMirrorsResponse{RecordBytesMax: 1 << 20, DefaultReplicas: 3, ClusterVersion: 11}
	for _, c := range []struct {
		name, value     string
		problems, notes int
	}{
		{"max.message.bytes", "1048588", 0, 0},
		{"max.message.bytes", "5000000", 0, 1},
		{"compression.type", "brotli", 1, 0},
		{"remote.storage.enable", "true", 0, 1},
		{"remote.storage.enable", "false", 0, 0},
		{"vendor.schema.validation", "true", 0, 1},
		{"confluent.value.subject.name.strategy", "com.example.TenantStrategy", 0, 1},
		{"confluent.value.subject.name.strategy", "io.confluent.kafka.serializers.subject.RecordNameStrategy", 0, 0},
		{"min.insync.replicas", "2", 0, 0},
		{"min.insync.replicas", "3", 0, 1},
		{"flush.ms", "5", 0, 0},
	} {
		f := reviewSettings("topic", []kmsg.DescribeConfigsResponseResourceConfig{
			{Name: c.name, Value: &c.value, Source: kmsg.ConfigSourceDynamicTopicConfig},
		}, cluster)
		if len(f.Problems) != c.problems || len(f.Notes) != c.notes {
			t.Errorf("reviewSettings() = %+v, want %+v", f, c)
		}
	}
}
