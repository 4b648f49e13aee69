package judges_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// TestBench checks that the command "natstomp bench" works against natstomp, and logs the measured rates. It also runs
// the command against ActiveMQ and RabbitMQ if the test flag -record names them.
func TestBench(t *testing.T) {
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	brokerNames := strings.Split(judges.Natstomp+","+*brokersToRecord, ",")
	slices.Sort(brokerNames)
	for _, name := range slices.Compact(brokerNames) {
		if name == "" {
			continue
		}
		address := serverFor(t, testserver.NewPool[stoppableServer](t), name, &judges.ScriptedSession{}).Address()
		for _, args := range []string{
			"--pattern topic --subs 2", "--pattern queue --receipts 10 --subs 2 --ack client", "--pattern queue --ack client-individual", "--pattern rpc --pubs 2 --receipts 4",
		} {
			t.Run(name+"/"+args, func(t *testing.T) {
				cmd := exec.CommandContext(t.Context(), binary, append([]string{"bench", "--url", "tcp://" + address, "--login", "guest", "--host", "/", "--duration", "500ms", "--timeout", "60s"}, strings.Fields(args)...)...)
				cmd.Env = append(os.Environ(), "NATSTOMP_PASSCODE=guest")
				var stderr strings.Builder
				cmd.Stderr = &stderr
				out, err := cmd.Output()
				var report struct {
					Server            string
					Sent, Missing     uint64
					LatencyMS         struct{ P50, Max float64 } `json:"latency_ms"`
					SentPerSecond     float64                    `json:"sent_per_second"`
					ReceivedPerSecond float64                    `json:"received_per_second"`
				}
				if err == nil {
					err = json.Unmarshal(out, &report)
				}
				if err != nil || report.Sent == 0 || report.Missing != 0 || report.LatencyMS.P50 <= 0 || report.LatencyMS.Max < report.LatencyMS.P50 {
					t.Fatalf("%v\n%s%s", err, out, stderr.String())
				}
				t.Logf("%s: %.0f sent/s, %.0f received/s, p50 %.3f ms", report.Server, report.SentPerSecond, report.ReceivedPerSecond, report.LatencyMS.P50)
			})
		}
	}
}
