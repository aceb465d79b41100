apiVersion: provisionr/v1
kind: Pool
metadata:
  name: web
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  packages:
    - name: BAD0
    - name: BAD1
    - name: BAD2
    - name: BAD3
    - name: BAD4
    - name: BAD5
    - name: BAD6
    - name: BAD7
    - name: BAD8
    - name: BAD9
    - name: BAD10
    - name: BAD11
    - name: BAD12
    - name: BAD13
    - name: BAD14
    - name: BAD15
    - name: BAD16
    - name: BAD17
    - name: BAD18
    - name: BAD19
    - name: BAD20
    - name: BAD21
    - name: BAD22
    - name: BAD23
    - name: BAD24
    - name: BAD25
    - name: BAD26
    - name: BAD27
    - name: BAD28
    - name: BAD29
    - name: BAD30
    - name: BAD31
    - name: BAD32
    - name: BAD33
    - name: BAD34
    - name: BAD35
    - name: BAD36
    - name: BAD37
    - name: BAD38
    - name: BAD39
    - name: BAD40
    - name: BAD41
    - name: BAD42
    - name: BAD43
    - name: BAD44
    - name: BAD45
    - name: BAD46
    - name: BAD47
    - name: BAD48
    - name: BAD49
    - name: BAD50
    - name: BAD51
    - name: BAD52
    - name: BAD53
    - name: BAD54
    - name: BAD55
    - name: BAD56
    - name: BAD57
    - name: BAD58
    - name: BAD59
