// An example for Go: a record arrives although the broker refuses it twice. It needs ottla on the PATH.
package example

import (
	"context"
	"encoding/json"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type broker struct {
	BootstrapServers string `json:"bootstrap_servers"`
	FaultsURL        string `json:"faults_url"`
}

// startOttla starts a broker that ends with the test.
func startOttla(t *testing.T, topics ...string) (started broker) {
	flags := []string{"dev", "--free-ports", "--json", "--exit-with-parent"}
	dev := exec.CommandContext(t.Context(), "ottla", append(flags, topics...)...)
	dev.Stderr = t.Output()
	// After a SIGTERM the broker removes its directory; after the default, a SIGKILL, it cannot.
	dev.Cancel = func() error { return dev.Process.Signal(syscall.SIGTERM) }
	stdout, err := dev.StdoutPipe()
	check(t, err)
	check(t, dev.Start())
	t.Cleanup(func() { _ = dev.Wait() })
	check(t, json.NewDecoder(stdout).Decode(&started))
	return started
}

func TestAnOrderSurvivesTwoErrors(t *testing.T) {
	ottla := startOttla(t, "orders")
	fault := `{"api": "Produce", "error": "NOT_ENOUGH_REPLICAS", "count": 2}`
	answer, err := http.Post(ottla.FaultsURL+"/faults/error", "application/json", strings.NewReader(fault))
	check(t, err)
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Fatalf("the fault was refused: %s", answer.Status)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(ottla.BootstrapServers, ",")...),
		kgo.ConsumeTopics("orders"), kgo.MetadataMinAge(100*time.Millisecond))
	check(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	check(t, client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr())
	if records := client.PollFetches(ctx).Records(); len(records) != 1 || string(records[0].Value) != "tea" {
		t.Fatalf("read %v", records)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
