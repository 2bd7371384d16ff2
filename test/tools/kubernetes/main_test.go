package kubernetes

import (
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	os.Exit(Main(m))
}

const (
	// mrctl starts a command line that runs mrctl in the first pod.
	mrctl = "kubectl exec multiraftd-1 -- /mrctl "
	// createLoadTopic creates the default topic of a Load.
	createLoadTopic = mrctl + "topic create load --partitions 6 --replicas 3"
)

// helmUpgrade returns a command line that installs or upgrades the release "multiraftd" and waits
// for it. More flags can be appended.
func helmUpgrade(chart, tag string) string {
	return "helm upgrade --install multiraftd " + chart + " --set image.repository=$REPOSITORY" +
		" --set-string image.tag=" + tag + " --wait --timeout 4m"
}
