package kubernetes

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// The simulated machines behave as the other scenarios assume, with a chart that is not the
// product's.
func TestSimulation(t *testing.T) {
	t.Parallel()
	c := Start(t, 1)
	const chart = "test/tools/kubernetes/testdata/simulation"
	expect := func(line, want string) {
		t.Helper()
		if result := c.Try(line); !strings.Contains(result.Output, want) {
			t.Errorf("%s printed %q, want %q in it", line, result.Output, want)
		}
	}

	// Pods that cannot run.
	c.Run("helm install simulation " + chart)
	c.Eventually("kubectl get pod unknown-image | grep ImagePullBackOff")
	c.Eventually("kubectl get pod crashing | grep CrashLoopBackOff")
	expect("kubectl logs crashing --previous", "read-only file system")
	c.Eventually("kubectl events --for pod/unhealthy | grep 'failed liveness probe'")
	c.Run("kubectl wait pod/unhealthy --for jsonpath={.status.containerStatuses[0].state.terminated}")
	c.Run("kubectl delete pod unknown-image crashing unhealthy")

	// A pod waits for its Secret, and its Service refuses connections meanwhile.
	c.Eventually(`kubectl events --for pod/server | grep 'secret "settings" not found'`)
	expect("kubectl get pod server", "ContainerCreating")
	expect(": </dev/tcp/server.$NAMESPACE.svc/80", "Connection refused")
	c.Run("kubectl create secret generic settings --from-literal 'file=http-addr: :7090'")
	c.Run("kubectl wait pod/server --for condition=Ready --timeout 2m")
	c.Eventually(": </dev/tcp/server.$NAMESPACE.svc/80")

	// Jobs and hooks.
	c.Run("kubectl create job topics --from cronjob/topics")
	c.Run("kubectl wait job/topics --for condition=Complete --timeout 2m")
	expect("kubectl logs job/topics --follow", "from-job")
	expect("helm upgrade simulation "+chart, "unknown command")

	// kubectl exec passes input and exit codes, and the volume outlives a container.
	c.Run("echo hello | kubectl exec -i server -- /mrctl append from-job")
	expect("kubectl exec server -- /mrctl no-such-command || echo code $?", "code 2")
	c.Kill("server")
	c.Run("kubectl wait pod/server --for condition=Ready --timeout 2m")
	expect("kubectl get pod server -o jsonpath={..lastState.terminated.exitCode}", "137")
	expect("kubectl exec server -- /mrctl read from-job", "hello")

	// The container sees its volume grow, through each way into the cluster.
	c.Run(`kubectl patch pvc data -p '{"spec": {"resources": {"requests": {"storage": "20Gi"}}}}'`)
	c.Run("kubectl wait pvc/data --for jsonpath={.status.capacity.storage}=20Gi")
	c.Background("kubectl port-forward pod/server 17090:7090")
	for _, address := range []string{
		"127.0.0.1:17090",
		c.Run("kubectl get service server -o jsonpath={..ingress[0].ip}:80"),
		c.Run("kubectl get pod server -o jsonpath={.status.hostIP}:") +
			c.Run("kubectl get service server -o jsonpath={.spec.ports[1].nodePort}"),
	} {
		c.Eventually(": </dev/tcp/" + strings.Replace(address, ":", "/", 1))
		const want = "\nmultiraft_disk_bytes 2.147483648e+10\n"
		if metrics := httpGet(t, "http://"+address+"/metrics"); !strings.Contains(metrics, want) {
			t.Errorf("the metrics at %s lack %q", address, want)
		}
	}

	// A claim's deletion deletes its volume.
	volume := c.Run("kubectl get pvc data -o jsonpath={.spec.volumeName}")
	c.Run("helm uninstall simulation --wait")
	c.Run("kubectl wait pv/" + volume + " --for delete")
}

func httpGet(t *testing.T, url string) string {
	t.Helper()

	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}
