document.body.append("Starling");
