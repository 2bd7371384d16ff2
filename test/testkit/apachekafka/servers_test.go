package apachekafka

import (
	"strings"
	"testing"
)

func TestPropertiesListVotersAndListeners(t *testing.T) {
	s := &Servers{
		DataDir:         "/d",
		BrokerAddrs:     []string{"c1", "c2", "c3"},
		ControllerAddrs: []string{"p1", "p2", "p3"},
		Settings:        []string{"min.insync.replicas=2"},
	}

	got := s.propertiesFileContent(1)
	for _, line := range []string{
		"node.id=2\n", "voters=1@p1,2@p2,3@p3\n", "listeners=PLAINTEXT://c2,CONTROLLER://p2\n", "log.dirs=/d/kafka2\n",
		"min.insync.replicas=2\n",
	} {
		if !strings.Contains(got, line) {
			t.Errorf("broker properties do not contain %q:\n%s", line, got)
		}
	}
}

func TestPropertiesListSASLListener(t *testing.T) {
	s := &Servers{BrokerAddrs: []string{"c1"}, ControllerAddrs: []string{"p1"}, SASLBrokerAddrs: []string{"s1"}}
	got := s.propertiesFileContent(0)
	for _, line := range []string{
		"\nlisteners=PLAINTEXT://c1,SASL_PLAINTEXT://s1,CONTROLLER://p1\n",
		"advertised.listeners=PLAINTEXT://c1,SASL_PLAINTEXT://s1\n",
	} {
		if !strings.Contains(got, line) {
			t.Errorf("broker properties do not contain %q:\n%s", line, got)
		}
	}
}

func TestPropertiesListTLSListeners(t *testing.T) {
	s := &Servers{
		BrokerAddrs:     []string{"c1"},
		ControllerAddrs: []string{"p1"},
		SASLBrokerAddrs: []string{"s1"},
		TLS:             true,
	}

	got := s.propertiesFileContent(0)
	for _, line := range []string{
		"\nlisteners=SSL://c1,SASL_SSL://s1,CONTROLLER://p1\n",
		",SSL:SSL,SASL_SSL:SASL_SSL\n",
		"inter.broker.protocol=SSL\n",
	} {
		if !strings.Contains(got, line) {
			t.Errorf("broker properties do not contain %q:\n%s", line, got)
		}
	}
}

func TestJVMOptionsReplaceDefaults(t *testing.T) {
	s := &Servers{JARDir: "/lib", JVMOptions: []string{"-Xmx256m"}}
	if got, want := strings.Join(s.javaArgs("Main", "arg"), " "), "-cp /lib/* -Xmx256m Main arg"; got != want {
		t.Errorf("javaArgs = %q, want %q", got, want)
	}
}
