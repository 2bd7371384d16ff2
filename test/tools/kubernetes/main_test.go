package kubernetes

import (
	"flag"
	"log"
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	code := Main(m)

	ranAll := !testing.Short() && flag.Lookup("test.run").Value.String() == "" &&
		flag.Lookup("test.skip").Value.String() == ""
	if code == 0 && ranAll {
		if err := checkManualWasRun(); err != nil {
			log.Print(err)
			code = 1
		}
	}
	os.Exit(code)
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
