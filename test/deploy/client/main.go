// The client command is the client of "make deploy-test". It runs in a container or a pod, because the test itself may
// have no route to their addresses. It logs in as alice. If the variable CA holds a certificate, it uses TLS.
//
//	client idle                        keeps a pod running
//	client get URL [TOKEN]             prints the body of an HTTP response
//	client protocols STOMP WS NATS     passes messages between the three addresses
//	client send STOMP QUEUE BODY       sends a message
//	client drain STOMP QUEUE           consumes and prints all messages
//	client overload STOMP              see overload
//	client load STOMP...               see runLoad
package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const user, password = "alice", "wonderland"

// tlsConfig is nil without TLS.
var tlsConfig *tls.Config

func main() {
	log.SetFlags(log.Lmicroseconds | log.Lshortfile)
	poll.Timeout = 2 * time.Minute
	if ca := os.Getenv("CA"); ca != "" {
		tlsConfig = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "mq.example.com", MinVersion: tls.VersionTLS12}
		tlsConfig.RootCAs.AppendCertsFromPEM([]byte(ca))
		http.DefaultClient.Transport = &http.Transport{TLSClientConfig: tlsConfig}
	}
	switch args := os.Args[2:]; os.Args[1] {
	case "idle":
		time.Sleep(24 * time.Hour)
	case "get":
		check(poll.Wait(func() error { return get(args[0], args[1:]) }))
	case "protocols":
		checkProtocols(args[0], args[1], args[2])
	case "send":
		check(send(connect(args[0]), args[1], args[2]))
	case "drain":
		drain(connect(args[0]), args[1], func(body string) { fmt.Println(body) })
	case "overload":
		overload(args[0])
	case "load":
		runLoad(args)
	default:
		log.Fatal("unknown command")
	}
}

// check exits if there is an error.
func check(err error) {
	if err != nil {
		_ = log.Output(2, err.Error())
		os.Exit(1)
	}
}

func get(url string, tokens []string) error {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	check(err)
	for _, token := range tokens {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	_, err = io.Copy(os.Stdout, resp.Body)
	return err
}

// connect tries the addresses in turn until one accepts the login.
func connect(addresses ...string) (conn *stompclient.Conn) {
	attempt := 0
	check(poll.Wait(func() error {
		socket, err := net.DialTimeout("tcp", addresses[attempt%len(addresses)], time.Second)
		attempt++
		if err != nil {
			return err
		}
		if tlsConfig != nil {
			socket = tls.Client(socket, tlsConfig)
		}
		// A node that vanishes during the login would never respond.
		defer time.AfterFunc(silenceTimeout, func() { socket.Close() }).Stop()
		conn = stompclient.NewConn(socket)
		if _, err = conn.Connect("1.2", "login", user, "passcode", password); err != nil {
			socket.Close()
		}
		return err
	}))
	return conn
}

func send(conn *stompclient.Conn, destination, body string) error {
	return conn.Confirm(stompclient.New("SEND", "destination", destination).WithBody([]byte(body)), poll.Timeout)
}

// consume passes the messages of a queue to handle and acknowledges them, until handle returns false.
func consume(conn *stompclient.Conn, queue string, timeout time.Duration, handle func(body string) bool) error {
	err := conn.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", queue, "ack", "client-individual"))
	for err == nil {
		var m stompclient.Frame
		if m, err = conn.Expect("MESSAGE", timeout); err != nil {
			break
		}
		ack := stompclient.New("ACK", "id", m.Get("ack"))
		if !handle(string(m.Body)) {
			return conn.Confirm(ack, timeout)
		}
		err = conn.Send(ack)
	}
	return err
}

// drain consumes all messages of a queue. It sends a marker to find the end.
func drain(conn *stompclient.Conn, queue string, handle func(body string)) {
	marker := rand.Text()
	check(send(conn, queue, marker))
	check(consume(conn, queue, poll.Timeout, func(body string) bool {
		if body != marker {
			handle(body)
		}
		return body != marker
	}))
}

// checkProtocols sends one message with STOMP and one through the NATS gateway, and receives both over WebSocket.
func checkProtocols(stompAddress, webSocketURL, natsAddress string) {
	const queue = "/queue/orders.protocols"
	check(send(connect(stompAddress), queue, "STOMP;"))
	options := []nats.Option{nats.UserInfo(user, password), nats.Timeout(poll.Timeout)}
	if tlsConfig != nil {
		options = append(options, nats.Secure(tlsConfig))
	}
	nc, err := nats.Connect(natsAddress, options...)
	check(err)
	js, err := nc.JetStream(nats.MaxWait(poll.Timeout))
	check(err)
	_, err = js.Publish("stomp.queue.orders.protocols", []byte("NATS;"))
	check(err)

	conn, err := stompclient.DialWebSocketWithClient(http.DefaultClient, webSocketURL, nil)
	check(err)
	_, err = conn.Connect("1.2", "login", user, "passcode", password)
	check(err)
	got := ""
	if drain(conn, queue, func(body string) { got += body }); got != "STOMP;NATS;" {
		log.Fatalf("got the messages %q", got)
	}
}
