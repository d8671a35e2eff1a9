# Gives each member a name that outlasts its IP address: slotcask-0.slotcask-members.NAMESPACE.svc.
apiVersion: v1
kind: Service
metadata:
  name: slotcask-members
  labels:
    app.kubernetes.io/name: slotcask
spec:
  clusterIP: None
  # A member becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: slotcask
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: members, port: 7070, targetPort: members}
    - {name: metrics, port: 9121, targetPort: metrics}
---
# Sends each client to a ready member. Every member accepts every command.
apiVersion: v1
kind: Service
metadata:
  name: slotcask
  labels:
    app.kubernetes.io/name: slotcask
spec:
  selector:
    app.kubernetes.io/name: slotcask
  ports:
    - {name: redis, port: 6379, targetPort: redis}
