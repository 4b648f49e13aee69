apiVersion: v1
kind: Service
metadata:
  name: natstomp
spec:
  ports:
    - {name: stomp, port: 61613, targetPort: stomp}
    - {name: ws, port: 15674, targetPort: ws}
    - {name: admin, port: 8161, targetPort: admin}
