package mirror

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestAuthorizerNeedsProtection mirrors a broker that has an authorizer to a cluster that has
// authorization off. With the flag, the copy keeps the times by which Kafka retains and searches.
func TestAuthorizerNeedsProtection(t *testing.T) {
	t.Parallel()
	b := newBroker(t, kafka44)
	b.servers.Settings = append(b.servers.Settings,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	b.startEmpty(t)

	f := newFixture(t, b)
	f.source.CreateTopic(t, "payroll", 1, nil)
	f.source.produce(t, "payroll", &kgo.Record{Value: []byte("old"), Timestamp: time.Now().Add(-48 * time.Hour)})
	f.source.produce(t, "payroll", kgo.StringRecord("new"))

	for _, command := range []string{"check", "run"} {
		output, err := f.tryMrctl(t, "mirror", command, "--source", sourceFile)
		if err == nil || !strings.Contains(output, "--no-protection") {
			t.Errorf("mrctl mirror %s = %v, want a refusal that names --no-protection:\n%s", command, err, output)
		}
	}
	if topics := f.mrctl(t, "topic", "list"); strings.Contains(topics, "payroll") {
		t.Errorf("topics after the refusal:\n%s", topics)
	}

	f.startCopier(t, "--no-protection")
	f.waitForCopy(t, "payroll")
	if got := f.mrctl(t, "consume", "payroll", "--from", "24h"); got != "new\n" {
		t.Errorf("records of the last 24 hours = %q, want only the new one", got)
	}
}
