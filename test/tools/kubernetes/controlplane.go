package kubernetes

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/kubelet"
	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
)

const (
	apiServerURL = "https://" + HostIP + ":6443"
	etcdURL      = "http://127.0.0.1:2379"

	// The node lifecycle controller is off, because the machines send no heartbeats.
	controllers = "statefulset,deployment,replicaset,job,cronjob,ttl-after-finished,disruption,endpointslice," +
		"garbagecollector,podgc,namespace,serviceaccount,root-ca-cert-publisher,clusterrole-aggregation," +
		"resourcequota,persistentvolume-binder,pvc-protection,pv-protection"

	apiServerStartTimeout = 3 * time.Minute
)

// controlPlane runs etcd, the API server, the controller manager and the scheduler. They are killed
// with the PID namespace when the test process exits.
type controlPlane struct {
	bin, dir string
	token    string // of the administrator
	exits    chan error
}

func startControlPlane(bin, dir string) (*controlPlane, error) {
	p := &controlPlane{bin: bin, dir: dir, token: rand.Text(), exits: make(chan error, 4)}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}

	keyFile := filepath.Join(dir, "service-accounts.key")
	tokenFile := filepath.Join(dir, "tokens.csv")
	kubeconfig := filepath.Join(dir, "kubeconfig")
	err = errors.Join(
		os.WriteFile(keyFile, encodePEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), 0o600),
		os.WriteFile(tokenFile, []byte(p.token+",admin,1,system:masters\n"), 0o600),
		os.WriteFile(kubeconfig, p.kubeconfig("default"), 0o600),
	)
	if err != nil {
		return nil, err
	}

	p.start("etcd", "--data-dir="+filepath.Join(dir, "etcd"),
		"--listen-client-urls="+etcdURL, "--advertise-client-urls="+etcdURL)
	p.start("kube-apiserver", "--etcd-servers="+etcdURL, "--cert-dir="+dir,
		"--bind-address="+HostIP, "--advertise-address="+HostIP, "--service-cluster-ip-range="+network.ServiceRange,
		"--token-auth-file="+tokenFile, "--authorization-mode=RBAC",
		"--service-account-key-file="+keyFile, "--service-account-signing-key-file="+keyFile,
		"--service-account-issuer=https://kubernetes.default.svc",
		"--enable-admission-plugins=PodNodeSelector", "--disable-admission-plugins=TaintNodesByCondition")
	if err := p.waitUntilReady(kubeconfig); err != nil {
		return nil, err
	}

	// The default rate limits would make the scenarios wait for each other.
	common := []string{"--kubeconfig=" + kubeconfig, "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200"}
	p.start("kube-scheduler", common...)
	p.start("kube-controller-manager", append(common, "--controllers="+controllers, "--root-ca-file="+p.caFile(),
		"--flex-volume-plugin-dir="+filepath.Join(dir, "plugins"), "--pvclaimbinder-sync-period=2s")...)
	return p, nil
}

// start runs a program in the background. It sends an error to p.exits if the program ends.
func (p *controlPlane) start(program string, args ...string) {
	go func() {
		log, err := os.Create(filepath.Join(p.dir, program+".log"))
		if err != nil {
			p.exits <- err
			return
		}
		defer log.Close()

		cmd := exec.Command(filepath.Join(p.bin, program), args...)
		cmd.Stdout = log
		cmd.Stderr = log
		err = cmd.Run()
		p.exits <- fmt.Errorf("%s exited: %v\n%s", program, err, tailFile(log.Name()))
	}()
}

// failure returns an error once for each program that has exited.
func (p *controlPlane) failure() error {
	select {
	case err := <-p.exits:
		return err
	default:
		return nil
	}
}

func (p *controlPlane) waitUntilReady(kubeconfig string) error {
	deadline := time.Now().Add(apiServerStartTimeout)
	for {
		time.Sleep(time.Second)
		cmd := exec.Command(filepath.Join(p.bin, "kubectl"), "--kubeconfig="+kubeconfig, "get", "--raw=/readyz")
		output, err := cmd.CombinedOutput()
		if err == nil {
			return nil
		}

		if err := p.failure(); err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("waiting for the API server: %w: %s", err, output)
		}
	}
}

// caFile returns the API server's self-signed certificate.
func (p *controlPlane) caFile() string {
	return filepath.Join(p.dir, "apiserver.crt")
}

func (p *controlPlane) kubeconfig(namespace string) []byte {
	const format = `apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin, namespace: %q}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {token: %q}}]
`
	return fmt.Appendf(nil, format, namespace, apiServerURL, p.caFile(), p.token)
}

// tailFile returns the end of a log for a failure message.
func tailFile(path string) string {
	const linesMax = 20

	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(kubelet.Tail(text, linesMax)))
}
