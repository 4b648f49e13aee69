package interop_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const natsFeaturesDocPath = "../../docs/guides/nats-features.md"

// writeNATSConfig saves a configuration file of the guide, with "secret" in place of its variable. If the file has a
// port, writeNATSConfig replaces it with a free one.
func writeNATSConfig(t *testing.T, name, variable, portInDoc string) (path, port string) {
	t.Helper()
	text := string(extractCodeBlock(t, natsFeaturesDocPath, "text "+name, variable, "secret"))
	if portInDoc != "" {
		port = strconv.Itoa(testnet.FreePorts(t, 1)[0])
		text = strings.Replace(text, portInDoc, port, 1)
	}
	return rig.WriteFile(t, name, text), port
}

// TestDocsMQTT checks the guide's MQTT example with Debian's mosquitto-clients.
func TestDocsMQTT(t *testing.T) {
	tier.RequireProgram(t, "mosquitto_pub")
	tier.RequireProgram(t, "mosquitto_sub")
	t.Parallel()
	file, port := writeNATSConfig(t, "mqtt.conf", "$MQTT_PASSWORD", "1883")
	srv := testserver.Start(t, "--nats-embedded-config-file", file)
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/topic/>")
	c.Subscribe("2", "/queue/readings")
	env := append(os.Environ(), "MQTT_PASSWORD=secret")
	address := " -h 127.0.0.1 -p " + port
	login := address + " -u sensor -P secret -q 1"

	runShell(t, env, "! mosquitto_pub"+address+" -t sensors/kitchen -m anonymous")
	runShell(t, env, "mosquitto_pub"+login+" -t commands/heater -m denied")
	runShell(t, env, string(extractCodeBlock(t, natsFeaturesDocPath, "sh", "1883", port)))
	if got := c.ExpectMessage("21.5").Get("destination"); got != "/topic/sensors/kitchen" {
		t.Errorf("got the destination %q", got)
	}
	runShell(t, env, "mosquitto_pub"+login+" -t stomp/queue/readings -m 22")
	c.ExpectMessage("22")

	subscriber := startTerminal(t, ".", env, strings.Fields("mosquitto_sub"+login+" -t commands/# -C 1 -F %t,%q,%p"))
	publisher := rig.Connect(t, srv.TCPAddr)
	poll.True(t, "mosquitto_sub has subscribed and received a message", func() bool {
		publisher.PublishWithReceipt("/topic/commands.heater", "on")
		return subscriber.hasExited()
	})
	subscriber.expect(t, "commands/heater,0,on")
}

func TestDocsNATSWebSocket(t *testing.T) {
	t.Parallel()
	file, port := writeNATSConfig(t, "websocket.conf", "$DASHBOARD_PASSWORD", "9222")
	srv := testserver.Start(t, "--nats-embedded-config-file", file)
	url := "ws://127.0.0.1:" + port
	if _, err := nats.Connect(url, nats.Timeout(poll.Timeout)); err == nil {
		t.Fatal("connected without a login")
	}
	// The client may miss the reason, because the server can close the connection while the client still writes a PING.
	srv.WaitForLog(t, "authentication error")
	conn, _ := natstest.Connect(t, url, nats.UserInfo("dashboard", "secret"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	sub, err := conn.SubscribeSync("prices.tea")
	if err := errors.Join(err, conn.Publish("prices.tea", []byte("denied")), conn.Flush()); err != nil {
		t.Fatal(err)
	}
	rig.Connect(t, srv.TCPAddr).PublishWithReceipt("/topic/prices/tea", "3")
	if msg, err := sub.NextMsg(poll.Timeout); err != nil || string(msg.Data) != "3" {
		t.Errorf("got %v, %v; want the STOMP message", msg, err)
	}
}

func TestDocsEncryption(t *testing.T) {
	t.Parallel()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	const body = "two teas, please"
	file, _ := writeNATSConfig(t, "encryption.conf", "$JS_KEY", "")
	dir := t.TempDir()
	srv := testserver.StartBinary(t, binary, dir, "--nats-embedded-config-file", file)
	rig.Connect(t, srv.TCPAddr).PublishWithReceipt("/queue/orders", body)
	stopErr := srv.Stop()
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(body)) {
			t.Errorf("%s has the message in plain text", path)
		}
		return err
	})
	if err := errors.Join(stopErr, err, srv.Restart()); err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders")
	c.ExpectMessage(body)
}
