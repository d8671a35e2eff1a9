# Evictions, as by `kubectl drain`, leave a majority running.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: slotcask
  labels:
    app.kubernetes.io/name: slotcask
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: slotcask
