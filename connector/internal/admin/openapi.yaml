openapi: 3.1.0
info:
  title: natstomp admin API
  version: v1
  description: >-
    The HTTP API of the natstomp admin listener. Clients need an admin token (listeners.admin.tokens), a STOMP login
    (listeners.admin.roles) or a client certificate. If the node has neither logins nor an admin token, configured or
    generated, local clients need no credentials. A team member sees and does only what the policy allows over STOMP,
    and gets the status 403 from the endpoints for administrators;
    https://natstomp.github.io/natstomp/reference/admin-api/ has the rules.
    The probes /livez, /readyz and /startupz are public. /metrics is
    public unless listeners.admin.protect_metrics is set. If the node has an admin token, the static files of the web UI
    are also public. An admin token with the role "read" cannot make changes.
security: [{}, {token: []}, {login: []}]
paths:
  /livez:
    get:
      summary: Liveness probe
      responses: {"200": {$ref: "#/components/responses/Text"}}
  /startupz:
    get:
      summary: Startup probe
      responses: {"200": {$ref: "#/components/responses/Text"}, "503": {$ref: "#/components/responses/Text"}}
  /readyz:
    get:
      summary: Readiness probe
      parameters:
        - {name: store, in: query, description: Also require that the node can store messages, schema: {type: string}}
        - {name: verbose, in: query, description: Return the result of each check as JSON, schema: {type: string}}
      responses: {"200": {$ref: "#/components/responses/Text"}, "503": {$ref: "#/components/responses/Text"}}
  /metrics:
    get:
      summary: Get Prometheus metrics
      responses: {"200": {$ref: "#/components/responses/Text"}}
  /metrics/per-object:
    get:
      summary: Get Prometheus metrics for up to 1,000 queues and 1,000 durable subscriptions
      parameters: [{name: family, in: query, schema: {type: string, enum: [queues, subscriptions]}}]
      responses: {"200": {$ref: "#/components/responses/Text"}}
  /api/stomp/connections:
    get:
      summary: List this node's connections in KubeMQ's response format
      responses:
        "200":
          description: All connections to this node
          content:
            application/json:
              schema:
                type: object
                properties:
                  error: {type: boolean}
                  error_string: {type: string}
                  data:
                    type: object
                    properties:
                      connections: {type: array, items: {$ref: "#/components/schemas/Connection"}}
                      total: {type: integer}
  /api/v1/connections:
    get:
      summary: List connections
      parameters:
        - {name: scope, in: query, description: Set to cluster to list the connections of all nodes, schema: {type: string}}
        - {name: search, in: query, description: "Text to find in the connection ID, session header, user name, client-id, client address or subscribed destinations", schema: {type: string}}
        - {$ref: "#/components/parameters/Host"}
        - {name: queue, in: query, description: "List only the consumers of this queue. Use the queue name, such as orders.eu.", schema: {type: string}}
        - {name: topic, in: query, description: "List only the subscribers of this topic. Use the topic name, such as prices.eur.", schema: {type: string}}
        - {name: durable_id, in: query, description: List only the clients that are attached to the durable subscription with this ID, schema: {type: string}}
        - {name: id, in: query, description: List only the connection with this ID, schema: {type: string}}
        - {name: sort, in: query, description: "The sort key. connected_at, username and node sort in ascending order, and the other keys in descending order. pending_bytes includes overflow_bytes.", schema: {type: string, enum: [connected_at, username, node, unacked, pending_bytes, bytes_in, bytes_out], default: connected_at}}
        - {name: offset, in: query, schema: {type: integer, minimum: 0, default: 0}}
        - {name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 10000, default: 100}}
      responses:
        "200":
          description: One page of results
          content:
            application/json:
              schema:
                type: object
                properties:
                  connections: {type: array, items: {$ref: "#/components/schemas/Connection"}}
                  total: {type: integer, description: The number of results on all pages}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/connections/{id}:
    delete:
      summary: Close a connection on any node
      parameters: [{name: id, in: path, required: true, schema: {type: string}}]
      responses:
        "200":
          description: The connection is being closed
          content: {application/json: {schema: {type: object, properties: {disconnected: {type: string}}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/queues:
    get:
      summary: List all queues
      parameters: [{$ref: "#/components/parameters/Host"}]
      responses:
        "200":
          description: The queues, sorted by name
          content:
            application/json:
              schema:
                type: object
                properties:
                  absent_servers: {type: array, description: NATS servers that hold queue replicas but are not responding, items: {type: string}}
                  offline_streams: {type: array, description: Streams for which no NATS server responds. Their queues are not listed., items: {type: string}}
                  queues: {type: array, description: All queues except session queues, items: {$ref: "#/components/schemas/Queue"}}
                  session_queues: {$ref: "#/components/schemas/SessionQueueSummary"}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/queues/{name}:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    get:
      summary: Get a queue and its consumers
      responses:
        "200":
          description: The queue
          content:
            application/json:
              schema:
                allOf: [{$ref: "#/components/schemas/Queue"}]
                type: object
                properties:
                  session_queue: {type: boolean, description: "True for a session queue. Its size and rates are not measured and are always 0."}
                  denied_actions: {type: array, items: {type: string}, description: "The changes that a team member may not make: publish, remove (purge, move and delete messages) and redrive. Omitted if there are none."}
                  dispatch: {$ref: "#/components/schemas/Dispatch"}
                  settings: {$ref: "#/components/schemas/QueueSettings"}
                  readers: {type: array, description: "The consumers, sorted by unacknowledged messages in descending order", items: {$ref: "#/components/schemas/Reader"}}
                  backlog:
                    type: array
                    description: The length and the rates of the queue over the last hour, oldest first, sampled like the backlog in the overview. The last sample is the current state. A session queue has only that sample.
                    items:
                      type: object
                      properties:
                        at: {type: string, format: date-time}
                        messages: {type: integer}
                        in_per_second: {type: number, description: Messages added since the previous sample. 0 in the node's first sample.}
                        out_per_second: {type: number, description: Messages removed since the previous sample. 0 in the node's first sample.}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Create a queue
      description: >-
        The queue stays until it is deleted, unless the request sets expires. The request fails with 409 if the queue
        exists, if limits.queues has been reached, or if the name is that of a session queue or a bound queue.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/QueueSettingValues"}}}}
      responses: {"200": {$ref: "#/components/responses/QueueChange"}, default: {$ref: "#/components/responses/Error"}}
    patch:
      summary: Change the settings of a queue on all nodes
      description: >-
        The request changes only the settings that it names. It fails with 409 for a session queue and a bound queue.
      parameters:
        - {name: allow_drop, in: query, description: Set to true to confirm a drop-head limit that is below the queue's backlog, schema: {type: boolean, default: false}}
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/QueueSettingValues"}}}}
      responses:
        "200": {$ref: "#/components/responses/QueueChange"}
        "428": {$ref: "#/components/responses/Error", description: "Nothing was changed, because the new limits would drop messages. Show the error to the operator, and repeat the request with allow_drop=true if the operator agrees."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a queue and its messages. The request fails if the queue has consumers or is a session queue.
      responses: {"200": {$ref: "#/components/responses/Removed"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/queues/{name}/messages:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    get:
      summary: Get or search the messages of a queue without consuming them
      parameters: [{$ref: "#/components/parameters/Selector"}, {$ref: "#/components/parameters/Contains"}, {$ref: "#/components/parameters/MessageLimit"}, {$ref: "#/components/parameters/Cursor"}]
      responses: {"200": {$ref: "#/components/responses/MessageList"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/queues/{name}/dead-letters:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    get:
      summary: Get or search the dead letters that a redrive of the queue would choose from
      parameters: [{$ref: "#/components/parameters/Selector"}, {$ref: "#/components/parameters/Contains"}, {$ref: "#/components/parameters/MessageLimit"}, {$ref: "#/components/parameters/Cursor"}]
      responses: {"200": {$ref: "#/components/responses/MessageList"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/queues/{name}/events:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    get:
      summary: Stream what happens to the messages of a queue on all nodes, until the caller disconnects
      parameters: [{$ref: "#/components/parameters/Selector"}, {$ref: "#/components/parameters/Contains"}]
      responses:
        "200":
          description: >-
            One line of JSON per event. The first line is empty, and means that the watch has begun. Later empty lines
            are keep-alives. If the watch fails, the last line has only an "error" field.
          content: {application/x-ndjson: {schema: {$ref: "#/components/schemas/QueueEvent"}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/queues/{name}/pause:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    post:
      summary: Stop the deliveries from a queue or a virtual-topic queue on all nodes. Fails with 409 for a session queue or a bound queue.
      responses: {"200": {$ref: "#/components/responses/QueuePause"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/queues/{name}/resume:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    post:
      summary: Continue the deliveries from a paused queue
      responses: {"200": {$ref: "#/components/responses/QueuePause"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/queues/{name}/purge:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    post:
      summary: Delete all messages in a queue, including unacknowledged messages
      responses: {"200": {$ref: "#/components/responses/Removed"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/queues/{name}/messages/delete:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    post:
      summary: Delete chosen messages from a queue, including unacknowledged messages
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [ids], properties: {ids: {$ref: "#/components/schemas/MessageIDs"}}}
      responses:
        "200":
          description: The number of messages deleted
          content:
            application/json:
              schema:
                type: object
                properties:
                  messages: {type: integer}
                  missing: {type: integer, description: The number of IDs whose messages were not in the queue}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/queues/{name}/move:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    post:
      summary: Move all messages, the first ones or chosen ones to the end of another queue
      description: >-
        The messages keep their order, headers, expiry and due time. Unacknowledged messages stay. The request fails
        with status 409 for a session queue or a bound queue, and if the target does not accept the next message.
        That includes a drop-head queue that would have to drop a message to make room. It also fails with 409, and moves
        nothing, if more than 20,000 other messages are ahead of a chosen message.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [to]
              properties:
                to: {type: string, description: The name or destination of the target queue. It is created if it does not exist.}
                limit: {type: integer, minimum: 1, description: Move only the first messages. It cannot be combined with ids.}
                ids: {$ref: "#/components/schemas/MessageIDs"}
                until: {$ref: "#/components/schemas/Until"}
      responses:
        "200":
          description: The number of messages moved
          content: {application/json: {schema: {$ref: "#/components/schemas/MoveResult"}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/queues/{name}/redrive:
    parameters: [{$ref: "#/components/parameters/Queue"}]
    post:
      summary: Move a queue's dead letters back to the queue. The request fails for a session queue.
      description: The name is that of a queue, a virtual-topic queue, a topic or a dead-letter queue. The dead letter of a durable subscription returns to that subscription only. Without ids, all dead letters are moved.
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                ids: {$ref: "#/components/schemas/MessageIDs"}
                until: {$ref: "#/components/schemas/Until"}
      responses:
        "200":
          description: The number of messages moved
          content:
            application/json:
              schema:
                type: object
                allOf: [{$ref: "#/components/schemas/MoveResult"}]
                properties:
                  shared: {type: boolean, description: "True if the queue is a shared dead-letter queue, whose messages were moved to their different queues."}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/messages:
    get:
      summary: Search the messages of all queues, except session queues, without consuming them
      parameters: [{$ref: "#/components/parameters/Host"}, {$ref: "#/components/parameters/Selector"}, {$ref: "#/components/parameters/Contains"}, {$ref: "#/components/parameters/MessageLimit"}, {$ref: "#/components/parameters/Cursor"}]
      responses: {"200": {$ref: "#/components/responses/MessageList"}, default: {$ref: "#/components/responses/Error"}}
    post:
      summary: Publish a message to a queue, a topic, a stored topic or an exchange
      description: >-
        The request works like a SEND frame with a receipt, and has the same limits. The authorization policy does not
        apply. Set at most one of body and body_base64. The status is 400 for an invalid message, 409 if the queue is
        full or cannot be created, and 413 if the request is larger than twice limits.body plus 1 MiB. After a 503, the
        message may still have been published.
      requestBody:
        required: true
        content:
          application/json:
            schema: {allOf: [{$ref: "#/components/schemas/Message"}], required: [destination]}
            example: {destination: /queue/orders, headers: {content-type: text/plain}, body: two teas}
      responses:
        "200":
          description: The message is stored or, for a topic that is not stored, NATS has received it
          content:
            application/json:
              schema:
                type: object
                properties:
                  destination: {type: string}
                  bytes: {type: integer, description: The size of the body}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/subscriptions:
    get:
      summary: List the durable subscriptions and the queues of virtual topics
      parameters:
        - {name: search, in: query, description: "Text to find in the ID, name, owner, client ID or destination", schema: {type: string}}
        - {$ref: "#/components/parameters/Host"}
        - {name: kind, in: query, description: List only this kind, schema: {type: string, enum: [durable, virtual-topic-queue]}}
        - {name: state, in: query, description: "List only the subscriptions with or without an attached client, or those with a remark", schema: {type: string, enum: [attached, detached, warning]}}
        - {name: sort, in: query, description: "The sort key. messages puts the largest backlog first, oldest and last_attached put the earliest time first, and the other keys sort in ascending order.", schema: {type: string, enum: [name, owner, destination, messages, oldest, last_attached], default: name}}
        - {name: offset, in: query, schema: {type: integer, minimum: 0, default: 0}}
        - {name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 10000, default: 100}}
      responses:
        "200":
          description: One page of results
          content:
            application/json:
              schema:
                type: object
                properties:
                  subscriptions: {type: array, items: {$ref: "#/components/schemas/DurableSubscription"}}
                  total: {type: integer, description: The number of results on all pages}
                  attached: {type: integer, description: How many of the results on all pages have an attached client}
                  messages: {type: integer, description: The sum of the backlogs on all pages}
                  offline: {type: integer, description: The number of subscriptions that are not listed because no NATS server responds for them}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/subscriptions/{id}:
    parameters: [{$ref: "#/components/parameters/DurableSubscription"}]
    get:
      summary: Get a subscription and its attached clients
      responses:
        "200":
          description: The subscription
          content:
            application/json:
              schema:
                allOf: [{$ref: "#/components/schemas/DurableSubscription"}]
                type: object
                properties:
                  unacked: {type: integer, description: Messages that the attached clients have not yet acknowledged}
                  readers: {type: array, description: "The attached clients, sorted by unacknowledged messages in descending order", items: {$ref: "#/components/schemas/Reader"}}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a subscription and its backlog. The request fails if a client is attached or a node does not respond.
      responses: {"200": {$ref: "#/components/responses/Removed"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/subscriptions/{id}/messages:
    parameters: [{$ref: "#/components/parameters/DurableSubscription"}]
    get:
      summary: Get or search the messages that match a subscription's selector, without consuming them
      parameters: [{$ref: "#/components/parameters/Selector"}, {$ref: "#/components/parameters/Contains"}, {$ref: "#/components/parameters/MessageLimit"}, {$ref: "#/components/parameters/Cursor"}]
      responses: {"200": {$ref: "#/components/responses/MessageList"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/subscriptions/{id}/purge:
    parameters: [{$ref: "#/components/parameters/DurableSubscription"}]
    post:
      summary: Discard a subscription's backlog, including unacknowledged messages. Other subscriptions keep their messages.
      parameters:
        - {name: last_seq, in: query, description: The last_seq of the previous response. With 0 the purge ends at the newest message., schema: {type: integer, minimum: 0, default: 0}}
      responses:
        "200":
          description: The number of messages discarded
          content:
            application/json:
              schema:
                type: object
                properties:
                  messages: {type: integer}
                  more: {type: boolean, description: True if the request ran out of time. Repeat the request as long as it discards messages.}
                  last_seq: {type: integer, description: The stream sequence at which the purge ends. Pass it to the next request to keep the messages that have arrived meanwhile.}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/transactions:
    get:
      summary: List the committed transactions that could not yet store all of their messages
      responses:
        "200":
          description: The waiting transactions, oldest first
          content:
            application/json:
              schema:
                type: object
                properties:
                  transactions: {type: array, items: {$ref: "#/components/schemas/WaitingTransaction"}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/transactions/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    delete:
      summary: Discard the messages that a waiting transaction has not yet stored
      description: The messages that the transaction has already stored remain, and its ACKs stay in effect.
      responses:
        "200":
          description: The number of messages discarded
          content: {application/json: {schema: {type: object, properties: {messages: {type: integer}}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/nodes:
    get:
      summary: List the nodes, as this node sees them. The request also works without a quorum.
      responses:
        "200":
          description: The nodes, sorted by name
          content:
            application/json:
              schema:
                type: object
                properties:
                  mode: {type: string, enum: [single, cluster, external], description: "One node with an embedded NATS server, an embedded cluster, or nodes on an external NATS server"}
                  quorum: {$ref: "#/components/schemas/Quorum"}
                  nodes: {type: array, items: {$ref: "#/components/schemas/Node"}}
                  problems: {type: array, description: What is wrong and what to do. Empty if all nodes are healthy., items: {type: string}}
                  warnings: {type: array, description: "The nodes of an embedded cluster whose settings, users, policy or clocks differ", items: {type: string}}
                  uneven: {type: boolean, description: "True if the embedded cluster is healthy, and a rebalance would spread its load much better"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/nodes/{name}:
    parameters: [{name: name, in: path, required: true, schema: {type: string}}]
    delete:
      summary: Take one step toward the removal of a node from the embedded cluster
      description: >-
        Repeat the request until done is true. A running node first closes its clients, and its replicas are moved. A node
        that is down is removed in one step. The request fails with 409 if too few nodes or too little disk space would be
        left, if the cluster has no quorum, or if a stream is unavailable without the node.
      parameters: [{name: down, in: query, description: "Must be true if the node is down, and false otherwise", schema: {type: boolean, default: false}}]
      responses:
        "200": {description: The progress, content: {application/json: {schema: {$ref: "#/components/schemas/Step"}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/rebalance:
    post:
      summary: Take one step toward an even spread of the embedded cluster's replicas and leaders
      description: >-
        Repeat the request until done is true. It fails with 409 if a node is down or has no room for a stream, if two
        nodes do not reach each other, or if the requests to this node have made no progress for two minutes.
      responses:
        "200": {description: The progress, content: {application/json: {schema: {$ref: "#/components/schemas/Step"}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/overview:
    get:
      summary: Get this node's status and its statistics for the last hour
      parameters: [{name: since, in: query, description: Return only the samples taken after this time, schema: {type: string, format: date-time}}]
      responses:
        "200": {description: The node's status, content: {application/json: {schema: {$ref: "#/components/schemas/Overview"}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/config:
    get:
      summary: Get the effective configuration
      responses:
        "200":
          description: All settings. The list is empty if natstomp is embedded in a host application.
          content:
            application/json:
              schema:
                type: object
                properties:
                  settings:
                    type: array
                    items:
                      type: object
                      properties:
                        key: {type: string}
                        value: {type: string, description: The value in YAML syntax. Secrets are shown as ***.}
                        source: {type: string, description: "The file and line, environment variable or flag that set the value. The source of an unchanged setting is default."}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/topics:
    get:
      summary: List the topics that have STOMP subscribers on any node
      parameters:
        - {name: search, in: query, description: Text to find in the destination, schema: {type: string}}
        - {$ref: "#/components/parameters/Host"}
        - {name: sort, in: query, description: "The sort key. destination sorts in ascending order, and the other keys in descending order.", schema: {type: string, enum: [destination, subscribers, dropped, in, out], default: destination}}
        - {name: offset, in: query, schema: {type: integer, minimum: 0, default: 0}}
        - {name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 10000, default: 100}}
      responses:
        "200":
          description: One page of results
          content:
            application/json:
              schema:
                type: object
                properties:
                  topics:
                    type: array
                    items:
                      type: object
                      properties:
                        destination: {type: string, description: The destination header that one of the subscribers sent}
                        channel: {type: string}
                        stored: {type: boolean, description: True for a /topic-store destination}
                        subscribers: {type: integer}
                        dropped: {type: integer, description: Messages dropped because a subscriber was too slow}
                        host: {$ref: "#/components/schemas/Host"}
                        in_per_second: {type: [number, "null"], description: "Messages published to the topic, on any node. Null for a /topic-store destination, and if all subscribers are durable, replay stored messages or belong to an x-group."}
                        out_per_second: {type: number, description: "Messages delivered, summed over the subscribers on all nodes"}
                  total: {type: integer, description: The number of results on all pages}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/tail:
    get:
      summary: Stream a topic's new messages until the caller disconnects
      parameters:
        - {name: destination, in: query, required: true, description: A topic destination. The wildcards * and > work as in a SUBSCRIBE frame., schema: {type: string}}
        - {$ref: "#/components/parameters/Selector"}
        - {$ref: "#/components/parameters/Contains"}
      responses:
        "200":
          description: >-
            One line of JSON per message. Each line has the fields of the Message schema and three more fields. "at" is
            the time when the message arrived. "size" is the size of the full body in bytes. "skipped" is the number of
            messages omitted before this message because the caller read too slowly. Bodies are truncated to 16 KiB.
            Empty lines are keep-alives. If the subscription fails, the last line has an "error" field.
          content: {application/x-ndjson: {}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/refusals:
    get:
      summary: List the ERROR frames recently sent to clients, up to 100 distinct errors per node
      parameters: [{$ref: "#/components/parameters/Host"}]
      responses:
        "200":
          description: The errors, newest first
          content:
            application/json:
              schema:
                type: object
                properties:
                  refusals: {type: array, items: {$ref: "#/components/schemas/Refusal"}}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/compatibility-warnings:
    get:
      summary: List the headers and destinations that natstomp accepted with a warning, up to 256 entries per node
      responses:
        "200":
          description: The warnings, newest first
          content:
            application/json:
              schema:
                type: object
                properties:
                  compatibility_warnings: {type: array, items: {$ref: "#/components/schemas/CompatibilityWarning"}}
                  silent_nodes: {$ref: "#/components/schemas/SilentNodes"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/policy:
    get:
      summary: Get the status of this node's policy
      responses:
        "200": {description: The policy status, content: {application/json: {schema: {$ref: "#/components/schemas/Policy"}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/policy/explain:
    get:
      summary: Check whether the current policy allows an action, and which rule decides
      parameters:
        - {name: action, in: query, required: true, schema: {type: string, enum: [read, write]}}
        - {name: destination, in: query, required: true, description: "The destination, as a client would send it", schema: {type: string}}
        - {name: identity, in: query, description: The identity to check. Omit it for an anonymous client., schema: {type: string}}
        - {name: role, in: query, description: "A role in addition to those in the users file, such as one from a JWT, without the role: prefix. Repeat the parameter for each role.", schema: {type: array, items: {type: string}}}
        - {name: claim, in: query, description: "A claim of the client's JWT, as NAME=VALUE. Repeat the parameter for each value.", schema: {type: array, items: {type: string}}}
      responses:
        "200": {description: The decision, content: {application/json: {schema: {$ref: "#/components/schemas/Explanation"}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/log-level:
    get:
      summary: Get the log level
      responses: {"200": {$ref: "#/components/responses/Level"}, default: {$ref: "#/components/responses/Error"}}
    put:
      summary: Set the log level until the node restarts
      parameters: [{name: level, in: query, required: true, schema: {type: string, enum: [debug, info, warn, error]}}]
      responses: {"200": {$ref: "#/components/responses/Level"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/backup:
    post:
      summary: Download a backup of all stored messages. If the backup fails after the response has begun, the response ends with the reason and is aborted.
      responses:
        "200": {description: The backup, content: {application/zip: {}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/restore:
    post:
      summary: Restore a backup. All nodes disconnect their clients and refuse new ones meanwhile. The status is 400 for a damaged file, and 409 if messages would be overwritten.
      parameters:
        - {name: replace, in: query, description: Delete the messages and durable subscriptions that the backup overwrites, schema: {type: boolean, default: false}}
        - {name: data_format, in: query, description: The format of the data in an old backup. Give it only if the restore asks for it., schema: {type: integer, enum: [1, 2]}}
      requestBody: {required: true, content: {application/zip: {}}}
      responses:
        "200":
          description: The content of the backup
          content:
            application/json:
              schema:
                type: object
                properties:
                  started_at: {type: string, format: date-time, description: When the backup began.}
                  queues: {type: integer}
                  messages: {type: integer}
                  subscriptions: {type: integer, description: Durable subscriptions and the queues of virtual topics.}
                  transactions: {type: integer, description: Committed transactions that had yet to store some of their messages.}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/drain:
    post:
      summary: Drain this node. The node closes all client connections without an ERROR frame and stops accepting new connections.
      responses:
        "200":
          description: The number of connections closed
          content: {application/json: {schema: {type: object, properties: {connections: {type: integer}}}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/openapi.yaml:
    get:
      summary: Get this OpenAPI description
      responses: {"200": {$ref: "#/components/responses/Text"}}
  /stomp:
    get:
      summary: Open the web UI
      responses: {"200": {$ref: "#/components/responses/Text"}}
  /stomp/{name}:
    get:
      summary: Get a static file of the web UI
      parameters: [{name: name, in: path, required: true, schema: {type: string}}]
      responses: {"200": {$ref: "#/components/responses/Text"}}
components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: An admin token or a JWT}
    login: {type: http, scheme: basic, description: The name and the password of a STOMP user}
  parameters:
    Queue: {name: name, in: path, required: true, description: "The queue name, such as orders.eu, or the queue's destination with each slash encoded as %2F", schema: {type: string}}
    DurableSubscription: {name: id, in: path, required: true, description: "The subscription's ID. For the queue of a virtual topic, its name or destination works too.", schema: {type: string}}
    Host: {name: host, in: query, description: "Only this virtual host. / stands for the default host.", schema: {type: string}}
    Selector: {name: selector, in: query, description: Only the messages that match this selector, schema: {type: string}}
    Contains: {name: contains, in: query, description: "Only the messages that have this text in the body or in the value of a header. It is case-sensitive.", schema: {type: string}}
    MessageLimit: {name: limit, in: query, description: The maximum number of messages, schema: {type: integer, minimum: 0, maximum: 1000, default: 10}}
    Cursor: {name: cursor, in: query, description: The value of next from the previous page, schema: {type: string}}
  responses:
    MessageList:
      description: One page of messages, oldest first
      content:
        application/json:
          schema:
            type: object
            properties:
              messages: {type: array, items: {$ref: "#/components/schemas/Message"}}
              examined: {type: integer, description: "The number of messages that this request has read, including those that did not match"}
              more: {type: boolean, description: "True if there are further messages to examine. A request ends after 2 seconds, so this can be true for an empty page."}
              next: {type: string, description: The cursor of the next page. Present only if more is true.}
              offline_streams: {type: array, description: The streams that a search of all queues could not read in full. Omitted if there are none., items: {type: string}}
              silent_nodes: {type: array, description: The nodes that did not report their unacknowledged messages. Omitted if there are none., items: {type: string}}
    Text: {description: A text response, content: {text/plain: {}}}
    Error:
      description: The reason why the request failed
      content: {application/json: {schema: {type: object, properties: {error: {type: string}}}}}
    QueuePause:
      description: The new state of the queue
      content:
        application/json:
          schema:
            type: object
            properties:
              name: {type: string}
              paused: {type: boolean}
              silent_nodes: {type: array, description: The nodes that did not confirm the change. They apply it when they return., items: {type: string}}
    Removed:
      description: The number of messages deleted
      content: {application/json: {schema: {type: object, properties: {messages: {type: integer}}}}}
    QueueChange:
      description: The queue's settings after the request
      content:
        application/json:
          schema:
            type: object
            properties:
              name: {type: string, description: "The queue name, such as orders.eu"}
              settings: {$ref: "#/components/schemas/QueueSettings"}
              notes: {type: array, description: "Sentences to show to the operator, for example that the queue now rejects messages", items: {type: string}}
              silent_nodes: {type: array, description: Nodes that did not confirm the change. They apply it within a minute., items: {type: string}}
    Level:
      description: The current log level
      content: {application/json: {schema: {type: object, properties: {level: {type: string}}}}}
  schemas:
    Host: {type: string, description: The virtual host. Empty for the default host.}
    SilentNodes: {type: array, description: Nodes that did not respond. Their data is missing from the response., items: {type: string}}
    WaitingTransaction:
      type: object
      properties:
        id: {type: string, description: An ID that natstomp assigned. It is not the transaction header of the client.}
        committed_at: {type: string, format: date-time}
        parts:
          type: array
          description: One entry for each destination in which the transaction has yet to store messages.
          items:
            type: object
            properties:
              destination: {type: string}
              messages: {type: integer}
              bytes: {type: integer, description: The total size of the bodies.}
              reason: {type: string, description: Why the latest attempt to store the messages failed.}
    Overview:
      type: object
      properties:
        node: {type: string}
        version: {type: string}
        started_at: {type: string, format: date-time}
        not_ready: {type: string, description: The reason why the node is not ready. Empty if the node is ready.}
        checks:
          type: array
          items: {type: object, properties: {name: {type: string}, ok: {type: boolean}, reason: {type: string}}}
        warnings:
          type: array
          description: Problems that need an operator's attention but do not affect readiness. At most 100 of each kind.
          items:
            type: object
            properties:
              kind: {type: string}
              key: {type: string, description: "The affected object, such as a stream or a queue"}
              text: {type: string, description: What is wrong and what to do}
              since: {type: string, format: date-time}
        listeners:
          type: array
          items: {type: object, properties: {name: {type: string}, address: {type: string}}}
        nats:
          type: object
          properties:
            mode: {type: string, description: embedded or external}
            version: {type: string, description: The NATS server version. Empty while the node is disconnected from NATS.}
            server: {type: string}
            cluster: {type: string}
            address: {type: string}
            store: {type: string, description: The data directory of the embedded NATS server}
            replicas: {type: integer}
            durability: {type: string, description: The durability level that the CONNECTED frame reports}
        auth_mode: {type: string}
        hosts: {type: array, description: "The virtual hosts, without the default host. Omitted if there are none.", items: {type: string}}
        transports: {type: object, description: "Open connections by transport", additionalProperties: {type: integer}}
        max_connections: {type: integer}
        memory_limit: {type: integer, description: The memory limit in bytes. 0 means no limit.}
        samples: {type: array, description: "One sample every 10 seconds, oldest first. The last sample has the current values.", items: {$ref: "#/components/schemas/Sample"}}
        backlog:
          type: array
          description: >-
            The totals over the queues of all nodes, except session queues, oldest first. There is a sample every 10
            seconds, or less often with more than 450 queues. There are no samples while a queue is offline.
          items:
            type: object
            properties:
              at: {type: string, format: date-time}
              messages: {type: integer, description: "Messages in all queues except dead-letter queues, including unacknowledged messages"}
              dead_letters: {type: integer, description: Messages in dead-letter queues}
        cluster_samples:
          type: array
          description: >-
            The totals over the nodes of an embedded cluster, every 10 seconds, oldest first. The last sample has the
            current values. Empty for a single node and for an external NATS server.
          items:
            type: object
            properties:
              at: {type: string, format: date-time}
              connections: {type: integer}
              in_per_second: {type: number, description: "Messages that clients sent, averaged over 10 seconds"}
              out_per_second: {type: number, description: "Messages delivered to clients, averaged over 10 seconds"}
        quorum: {$ref: "#/components/schemas/Quorum"}
        caller:
          type: object
          properties:
            name: {type: string, description: "The name in the caller's admin token, login or certificate, or else the caller's address"}
            reads_only: {type: boolean, description: True if the caller has read-only access}
            team: {type: boolean, description: "True for a team member, whose overview has only node, version, started_at, not_ready and caller filled in"}
    Quorum:
      type: [object, "null"]
      description: >-
        Whether the embedded cluster can store messages. Null for a single node and for an external NATS server. If an
        external NATS cluster loses its quorum, the check "store" in the overview fails.
      properties:
        state: {type: string, enum: [ok, electing, lost], description: "electing means that enough nodes are up but have no leader, which normally lasts a few seconds"}
        nodes: {type: integer, description: The number of nodes in the cluster}
        nodes_up: {type: integer, description: The number of those nodes that this node hears from directly or through another node}
        needed: {type: integer, description: The number of nodes that must be up}
        failures_survived: {type: integer, description: "The number of further nodes that can fail, whichever they are, while every queue keeps working"}
        stopped: {type: array, description: "The features and the queues that have no leader, such as COMMITs or queue orders. Empty if the state is lost.", items: {type: string}}
    Step:
      type: object
      properties:
        done: {type: boolean}
        progress: {type: string, description: What is left to do. Empty if done is true.}
    Node:
      type: object
      description: If the node is down, the fields from version on are empty, 0 or null.
      properties:
        name: {type: string}
        state: {type: string, enum: [up, catching_up, draining, not_member, down], description: not_member means that the node is running but has not joined the cluster yet or was removed from it}
        self: {type: boolean, description: True for the node that responded}
        leader: {type: boolean, description: True for the leader of the cluster's metadata}
        down_since: {type: [string, "null"], format: date-time, description: "Null if the node is not down, or if the time is unknown"}
        version: {type: string}
        started_at: {type: [string, "null"], format: date-time}
        connections: {type: integer}
        memory_bytes: {type: integer, description: Memory that the process has obtained from the operating system}
        in_per_second: {type: number, description: "Messages that the node's clients sent, averaged over 10 seconds"}
        out_per_second: {type: number, description: "Messages delivered to the node's clients, averaged over 10 seconds"}
        problem: {type: string, description: Why the node is not ready or cannot store messages. Empty if the node is healthy.}
        nats_server: {type: string, description: The name of the NATS server that the node is connected to}
        disk:
          type: [object, "null"]
          description: The disk that holds the store directory. Null for an external NATS server.
          properties:
            used_bytes: {type: integer, description: The size of the node's streams}
            free_bytes: {type: integer}
            total_bytes: {type: integer, description: The size of the disk. 0 if it is unknown.}
        replicas:
          type: [object, "null"]
          description: Null for an external NATS server
          properties:
            streams: {type: integer, description: Streams of which the node holds a replica}
            leading: {type: integer, description: Streams that the node leads}
            not_current: {type: integer, description: Streams whose replica on this node is behind or missing}
    Sample:
      type: object
      properties:
        at: {type: string, format: date-time}
        connections: {type: integer}
        subscriptions: {type: integer}
        unacked: {type: integer, description: Messages that clients have not yet acknowledged}
        pending_bytes: {type: integer, description: Bytes waiting in the send buffer}
        memory_bytes: {type: integer, description: Memory that the process has obtained from the operating system}
        messages_in: {type: integer, description: SEND frames received since startup}
        messages_out: {type: integer, description: MESSAGE frames sent since startup}
        bytes_in: {type: integer, description: Bytes received from clients since startup}
        bytes_out: {type: integer, description: Bytes sent to clients since startup}
        errors: {type: integer, description: ERROR frames sent since startup}
        nats_seconds: {type: [number, "null"], description: The round-trip time to NATS in seconds. Null if NATS did not respond.}
    Connection:
      type: object
      properties:
        id: {type: string, description: The connection ID. Without headers.jms each message-id header on this connection starts with it.}
        node: {type: string}
        client_id: {type: string, description: The session header of the CONNECTED frame}
        username: {type: string, description: "The authenticated identity, or else the login header of the CONNECT frame"}
        connect_client_id: {type: string, description: "The client-id header of the CONNECT frame, or empty. It is not verified. It is cut off after 512 bytes, and question marks replace control characters."}
        host: {$ref: "#/components/schemas/Host"}
        remote_addr: {type: string}
        version: {type: string, description: "The STOMP version, or nats for a client of the NATS gateway"}
        transport: {type: string, description: "tcp, tls, ws, wss, sockjs or local"}
        connected_at: {type: string, format: date-time}
        subscriptions: {type: array, items: {$ref: "#/components/schemas/Subscription"}}
        pending_bytes: {type: integer, description: Bytes waiting in the send buffer}
        overflow_bytes: {type: integer, description: Bytes of topic messages waiting on disk}
        pending_receipts: {type: integer, description: Frames from the client that are waiting for a response from NATS}
        unacked: {type: integer, description: Messages that the client has not yet acknowledged}
        frames_in: {type: integer}
        frames_out: {type: integer}
        bytes_in: {type: integer}
        bytes_out: {type: integer}
    Subscription:
      type: object
      properties:
        id: {type: string}
        filter: {type: string, description: The destination header of the SUBSCRIBE frame}
        pattern: {type: string, description: The destination type}
        channel: {type: string}
        ack: {type: string}
        durable_id: {type: string, description: "The ID in /api/v1/subscriptions of the durable subscription or virtual-topic queue that the client is attached to, or empty"}
        browser: {type: boolean, description: True if the subscription browses a queue without consuming messages}
        unacked: {type: integer}
        dropped: {type: integer, description: Messages dropped because the client was too slow}
        overflow_bytes: {type: integer, description: Bytes of topic messages waiting on disk}
        selector: {type: string, description: "The selector, or empty. After 256 bytes it is cut off and ends with three dots."}
        priority: {type: integer, description: The consumer priority on a queue}
        exclusive: {type: boolean, description: True if the client asked to be the exclusive consumer of a queue}
    Queue:
      type: object
      properties:
        name: {type: string, description: "The queue name, such as orders.eu"}
        destination: {type: string}
        host: {$ref: "#/components/schemas/Host"}
        stream: {type: string}
        consumer: {type: string}
        replicas:
          type: array
          description: The copies of the queue, the leader first. Omitted if the queue is not replicated, has no leader, or is bound.
          items:
            type: object
            properties:
              server: {type: string, description: "The NATS server. In an embedded cluster, it has the name of its node."}
              leader: {type: boolean}
              online: {type: boolean, description: False if the leader has not heard from the server for 5 seconds}
        bound: {type: boolean, description: True if destinations.bindings maps the queue to an existing JetStream stream and consumer}
        messages: {type: integer, description: "The number of messages, including unacknowledged messages"}
        unacked: {type: integer, description: Messages that STOMP clients have not yet acknowledged}
        waiting: {type: integer, description: "All other messages, including those that a dispatcher holds or has set aside"}
        bytes: {type: integer, description: The total size of the messages. Always 0 if bound is true.}
        max_bytes: {type: integer, description: The queue's size limit in bytes. 0 means no limit.}
        consumers: {type: integer, description: STOMP subscriptions on all nodes}
        oldest_at: {type: [string, "null"], format: date-time}
        in_per_second: {type: number}
        out_per_second: {type: number}
        dead_letter_queue: {type: string, description: "The name of the queue that receives this queue's dead letters. Empty if this queue is itself a dead-letter queue, or a session queue."}
        dead_letters: {type: integer, description: "The number of dead letters. Those in a shared dead-letter queue or a retry loop are not counted."}
        dead_letter_kind: {type: string, description: "own, shared if dead_letter_queue also serves other queues, or retry if it is part of a loop of queues that pass their dead letters to each other. If dead_letter_queue is empty, it is hidden for a team member who may not read that queue, and otherwise empty."}
        retry_queue: {type: boolean, description: True if the messages wait without a consumer until they expire into a retry loop}
        paused: {type: boolean, description: True if an operator has paused the deliveries}
        arguments:
          type: object
          additionalProperties: {type: string}
          description: "The arguments in effect, from the client that created the queue, the configuration or an operator. The keys are max_age, max_length, max_length_bytes, overflow, expires, auto_delete, dead_letter_queue and max_priority. An argument that is not set is omitted."
        estimated_losses:
          type: object
          description: How many messages have left the queue without being consumed or dead-lettered, since the responding node started. Always 0 for a bound queue or a session queue.
          properties:
            expired: {type: integer}
            dropped: {type: integer, description: Dropped at max_length or max_length_bytes}
            recent_drops: {type: boolean, description: "True if dropped has grown in the last 15 minutes, and the limits have not changed since"}
        limits:
          type: array
          description: All limits on the length and the size of the queue
          items:
            type: object
            properties:
              name: {type: string, description: "max_bytes, max_length, max_length_bytes or queues.max_total_bytes"}
              used: {type: integer, description: "In messages for max_length, and otherwise in bytes"}
              max: {type: integer}
              reached: {type: boolean, description: True if there is no room for another message of the queue's average size}
              drops: {type: boolean, description: "True if the queue drops its oldest messages at this limit, instead of rejecting new ones"}
        fill_limit: {type: string, description: "The name of the closest limit that rejects messages, or empty"}
        fill_ratio: {type: number, description: "The used fraction of that limit, or 1 if it is reached"}
        remark: {type: string, description: "The most urgent warning if the queue needs attention, and otherwise empty. The warnings are 'full', 'nearly full', 'drops oldest', 'paused', 'not acknowledged', 'no selector matches', 'no consumers' and 'dead letters'."}
    QueueSettings:
      type: array
      description: The settings in effect. A session queue or a bound queue lists only those that apply to it.
      items:
        type: object
        properties:
          name: {type: string, description: "max_length, max_length_bytes, overflow, max_age, max_bytes, expires, auto_delete, max_priority, exclusive, prioritized, ack_timeout, max_deliveries or dead_letter_queue"}
          value: {type: string, description: "The value as in the configuration file, such as 1000, 64MiB, 1h30m or drop-head. It is none if there is no limit."}
          source: {type: string, enum: [default, configuration, creator, operator], description: "Where the value comes from. The creator is the client whose SEND or SUBSCRIBE created the queue, and an operator is a caller of this API."}
          inherited: {type: string, description: The value that applies without an operator's value}
          changeable: {type: boolean, description: True if a PATCH request can change the setting}
    QueueSettingValues:
      type: object
      description: New values for a queue's settings. "none" or 0 means no limit. null removes the operator's value, so that the inherited value applies again.
      additionalProperties: false
      properties:
        max_length: {type: [integer, string, "null"], description: "The maximum number of messages, including unacknowledged messages"}
        max_length_bytes: {type: [integer, string, "null"], description: "The maximum total size of the bodies, in bytes or as in 64MiB"}
        overflow: {type: [string, "null"], enum: [drop-head, reject-publish, null], description: What happens at max_length or max_length_bytes}
        max_age: {type: [integer, string, "null"], description: "The TTL of new messages, as in 90s, 24h or 14d"}
        max_bytes: {type: [integer, string, "null"], description: "The size in storage at which the queue rejects messages, in bytes or as in 2GiB"}
        expires: {type: [integer, string, "null"], description: "How long the queue may have no consumer before it is deleted with its messages, as in 30m"}
    DurableSubscription:
      type: object
      description: A durable subscription or the queue of a virtual topic. Clients choose name, owner, client_id, destination and selector.
      properties:
        id: {type: string, description: 12 lowercase letters and digits. The ID is the same on all nodes.}
        kind: {type: string, description: durable or virtual-topic-queue}
        name: {type: string, description: "The name that the client chose, or the name of the virtual-topic queue. Names are not unique."}
        owner: {type: string, description: "The user who created the subscription. * stands for anonymous clients. If logins are off, it is the client-id or login that the client claimed, and may be empty."}
        client_id: {type: string, description: "The client-id that is part of the subscription's name, or empty"}
        destination: {type: string, description: The destination that clients subscribe to}
        host: {$ref: "#/components/schemas/Host"}
        selector: {type: string, description: "The selector, or empty. After 256 bytes it is cut off and ends with three dots."}
        stream: {type: string}
        consumer: {type: string}
        messages: {type: integer, description: "The backlog, including unacknowledged messages and messages that the selector will skip"}
        oldest_at: {type: [string, "null"], format: date-time, description: "When the oldest message of the backlog was stored. One list request reads about 16 MiB of such messages, and leaves the others null or outdated until later requests."}
        attached: {type: boolean, description: True if a client is attached on any node}
        nodes: {type: array, description: The nodes on which clients are attached, items: {type: string}}
        last_attached_at: {type: string, format: date-time, description: "When the subscription was last active, which is the time of its last delivery or acknowledgement. The current time if attached is true. It equals created_at if there has been neither since NATS started."}
        created_at: {type: string, format: date-time}
        expires_seconds: {type: number, description: How long the subscription may have no client before it is deleted. 0 means no limit.}
        paused: {type: boolean, description: True for a virtual-topic queue whose deliveries are paused}
        remark: {type: string, description: "'paused', or 'no consumers' if the subscription has a backlog and no attached client, and otherwise empty"}
    SessionQueueSummary:
      type: [object, "null"]
      description: The totals over the session queues of all nodes. Null if queues.sessions is empty, or if the stream SESSIONS is offline.
      properties:
        queues: {type: integer, description: The number of session queues that hold messages}
        messages: {type: integer, description: "The number of messages, including unacknowledged messages"}
        unacked: {type: integer, description: Messages that clients have not yet acknowledged}
        bytes: {type: integer, description: The total size of the messages}
        max_bytes: {type: integer, description: The size limit of all session queues together}
        consumers: {type: integer, description: The number of session queues that have a subscriber}
        in_per_second: {type: number}
        out_per_second: {type: number}
        fill_limit: {type: string, description: queues.session_max_bytes or queues.max_total_bytes}
        fill_ratio: {type: number, description: "The used fraction of that limit, or 1 if it is reached"}
        remark: {type: string, description: "'full', 'nearly full' or empty"}
    Dispatch:
      type: object
      description: How the messages of a queue reach its consumers. Unless mode is dispatched, the other fields are empty, false or 0.
      properties:
        mode: {type: string, description: "plain, dispatched, or unknown if the state of the dispatcher could not be read"}
        node: {type: string, description: The node that dispatches the queue}
        exclusive: {type: boolean, description: True if only one consumer receives messages}
        max_priority: {type: integer, description: The highest message priority. 0 if priorities are ignored.}
        groups: {type: integer, description: The number of message groups that the dispatcher tracks}
        in_window: {type: integer, description: Waiting messages that the dispatcher holds in memory}
        set_aside: {type: integer, description: Waiting messages that the dispatcher has set aside because no selector matches them}
    Reader:
      type: object
      properties:
        connection: {type: string}
        node: {type: string}
        client_id: {type: string}
        username: {type: string}
        connect_client_id: {type: string}
        remote_addr: {type: string}
        subscription: {type: string}
        ack: {type: string}
        unacked: {type: integer}
        selector: {type: string, description: "The selector, or empty. After 256 bytes it is cut off and ends with three dots."}
        priority: {type: integer, description: The consumer priority on a queue}
        exclusive: {type: boolean, description: True if the client asked to be the exclusive consumer of a queue}
    MessageIDs: {type: array, minItems: 1, maxItems: 1000, description: The id of each chosen message, items: {type: string}}
    Until: {type: string, format: date-time, description: "Messages that were stored later are not moved. When you repeat a request, pass the value of the previous response unchanged. The move then ends even if messages keep arriving."}
    MoveResult:
      type: object
      properties:
        messages: {type: integer, description: The number of messages that this request has moved}
        stayed: {type: integer, description: "The number of selected messages that could not be moved. A move counts those that are unacknowledged or wait for redelivery. A redrive counts those that came from a deleted or changed subscription, a bound stream, a session queue or a destination that the caller may not write to, or were sent directly to the dead-letter queue. With ids, both kinds count. Only the value of the last request is complete."}
        missing: {type: integer, description: The number of IDs whose messages were not in the queue when the request began}
        more: {type: boolean, description: "True if the request ended early, because it ran out of time or the target refused a message. Repeat it with until, and with a lower limit, as long as it moves messages."}
        until: {$ref: "#/components/schemas/Until"}
    Message:
      type: object
      properties:
        queue: {type: string, description: The name of the message's queue. Present only for a search of all queues and for dead letters.}
        subscription: {type: string, description: "Present along with queue, if that is the queue of a virtual topic. It is the ID of that subscription."}
        position: {type: integer, description: "The place of the message in its queue or backlog, starting at 1. Absent in a live tail and in events."}
        unacked_by: {$ref: "#/components/schemas/Consumer", description: The consumer that has received the message and has not acknowledged it. Absent in a search of all queues.}
        id: {type: string, description: "Chooses the message in a request that moves, redrives or deletes it. It is valid while the message stays in its queue. Present only for the messages of a queue that is not bound."}
        destination: {type: string}
        headers: {type: object, additionalProperties: {type: string}}
        body: {type: string, description: "The body, if it is valid UTF-8"}
        body_base64: {type: string, description: "The body in Base64, if it is not valid UTF-8"}
    Consumer:
      type: object
      properties:
        connection: {type: string}
        node: {type: string}
        connect_client_id: {type: string}
        username: {type: string}
        remote_addr: {type: string}
        subscription: {type: string}
    QueueEvent:
      type: object
      description: Fields that do not apply to an event are omitted.
      properties:
        at: {type: string, format: date-time}
        event: {type: string, enum: [stored, delivered, acked, nacked, requeued, dead-lettered, discarded, moved, lost]}
        sequence: {type: integer, description: The x-seq header of the message}
        id: {type: string, description: "The ID of the message, as in Message. Absent for a session queue, a bound queue and the queue of a virtual topic."}
        consumer: {$ref: "#/components/schemas/Consumer"}
        reason: {type: string, description: "Why the message was requeued, dead-lettered or discarded, or why events were lost"}
        to: {type: string, description: The queue to which the message was dead-lettered or moved}
        message: {$ref: "#/components/schemas/Message", description: "Present for stored, delivered, dead-lettered and moved. The body is truncated to 16 KiB."}
        size: {type: integer, description: The size of the full body in bytes}
        lost: {type: integer, description: "The least number of lost events, if it is known. They need not have matched the filter."}
    Refusal:
      type: object
      properties:
        at: {type: string, format: date-time, description: The time when this error was last sent}
        count: {type: integer}
        node: {type: string}
        username: {type: string, description: "Empty if the user is unknown. After a failed login, the identity of the audit event client.auth_failed."}
        roles: {type: array, items: {type: string}}
        remote_host: {type: string}
        host: {$ref: "#/components/schemas/Host"}
        reason: {type: string, description: The reason label of the metric natstomp_errors_total}
        text: {type: string}
        action: {type: string, description: The action that the policy denied. Absent for other errors.}
        destination: {type: string, description: "The destination of the denied action, with its virtual host. Absent for other errors."}
    CompatibilityWarning:
      type: object
      properties:
        at: {type: string, format: date-time, description: The time when the client last caused this warning}
        count: {type: integer}
        node: {type: string}
        username: {type: string}
        remote_host: {type: string}
        kind: {type: string, description: The kind label of the metric natstomp_compatibility_warnings_total}
        header: {type: string, description: The name of the header. Empty if the warning is about the destination or if the entry sums up several warnings.}
        destination: {type: string, description: Empty if the frame has none or if the entry sums up several warnings}
        advice: {type: string}
    Policy:
      type: object
      properties:
        enforced: {type: boolean, description: "False if no policy is configured, so that all actions are allowed"}
        epoch: {type: integer, description: The number of policies loaded since startup}
        origin: {type: string}
        loaded_at: {type: [string, "null"], format: date-time}
        rules: {type: integer}
        fault: {type: string, description: The reason why the latest policy could not be loaded. Empty if it was loaded.}
    Rule:
      type: object
      properties:
        line: {type: integer}
        subject: {type: string}
        resource: {type: string}
        channel: {type: string}
        action: {type: string}
        effect: {type: string}
    Explanation:
      type: object
      properties:
        allowed: {type: boolean}
        epoch: {type: integer, description: The epoch of the policy that decided. 0 if no policy was used.}
        subjects: {type: array, items: {type: string}}
        rule: {$ref: "#/components/schemas/Rule"}
        reason: {type: string}
        notes: {type: array, items: {type: string}, description: "The decisions on further destinations, and facts that cannot be known, such as the roles in a JWT"}
        others:
          type: array
          items:
            allOf: [{$ref: "#/components/schemas/Rule"}]
            type: object
            properties:
              matched: {type: boolean}
              reason: {type: string}
