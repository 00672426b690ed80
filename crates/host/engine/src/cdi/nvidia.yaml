---
cdiVersion: 0.7.0
kind: nvidia.com/gpu
devices:
    - name: "0"
      containerEdits:
        deviceNodes:
            - path: /dev/nvidia0
              major: 195
              fileMode: 438
              permissions: rwm
            - path: /dev/dri/renderD128
              major: 226
              minor: 128
              fileMode: 432
              permissions: rwm
              gid: 993
        additionalGids:
            - 993
    - name: "1"
      containerEdits:
        deviceNodes:
            - path: /dev/nvidia1
              major: 195
              minor: 1
              fileMode: 438
              permissions: rwm
            - path: /dev/dri/renderD129
              major: 226
              minor: 129
              fileMode: 432
              permissions: rwm
              gid: 993
        additionalGids:
            - 993
    - name: GPU-4b1c0e7a-93d2-5f10-8a6e-0c2d7f9b3e51
      containerEdits:
        deviceNodes:
            - path: /dev/nvidia0
              major: 195
              fileMode: 438
              permissions: rwm
            - path: /dev/dri/renderD128
              major: 226
              minor: 128
              fileMode: 432
              permissions: rwm
              gid: 993
        additionalGids:
            - 993
    - name: GPU-e07d52c9-1a84-b6f3-47d0-9e5a8c1f2b66
      containerEdits:
        deviceNodes:
            - path: /dev/nvidia1
              major: 195
              minor: 1
              fileMode: 438
              permissions: rwm
            - path: /dev/dri/renderD129
              major: 226
              minor: 129
              fileMode: 432
              permissions: rwm
              gid: 993
        additionalGids:
            - 993
    - name: all
      containerEdits:
        deviceNodes:
            - path: /dev/nvidia0
              major: 195
              fileMode: 438
              permissions: rwm
            - path: /dev/dri/renderD128
              major: 226
              minor: 128
              fileMode: 432
              permissions: rwm
              gid: 993
            - path: /dev/nvidia1
              major: 195
              minor: 1
              fileMode: 438
              permissions: rwm
            - path: /dev/dri/renderD129
              major: 226
              minor: 129
              fileMode: 432
              permissions: rwm
              gid: 993
        additionalGids:
            - 993
containerEdits:
    env:
        - NVIDIA_CTK_LIBCUDA_DIR=/usr/lib/x86_64-linux-gnu
        - NVIDIA_VISIBLE_DEVICES=void
    deviceNodes:
        - path: /dev/nvidia-uvm
          major: 511
          fileMode: 438
          permissions: rwm
        - path: /dev/nvidiactl
          major: 195
          minor: 255
          fileMode: 438
          permissions: rwm
    hooks:
        - hookName: createContainer
          path: /usr/bin/nvidia-cdi-hook
          args:
            - nvidia-cdi-hook
            - create-symlinks
            - --link
            - libcuda.so.1::/usr/lib/x86_64-linux-gnu/libcuda.so
          env:
            - NVIDIA_CTK_DEBUG=false
        - hookName: createContainer
          path: /usr/bin/nvidia-cdi-hook
          args:
            - nvidia-cdi-hook
            - update-ldcache
            - --folder
            - /usr/lib/x86_64-linux-gnu
          env:
            - NVIDIA_CTK_DEBUG=false
    mounts:
        - hostPath: /run/nvidia-persistenced/socket
          containerPath: /run/nvidia-persistenced/socket
          options:
            - nosuid
            - nodev
            - rbind
            - rprivate
            - noexec
        - hostPath: /usr/lib/x86_64-linux-gnu/libcuda.so.580.95.05
          containerPath: /usr/lib/x86_64-linux-gnu/libcuda.so.580.95.05
          options:
            - ro
            - nosuid
            - nodev
            - rbind
            - rprivate
